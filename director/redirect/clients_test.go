package redirect

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/ticket"
	"github.com/rhumb-lb/rhumb/internal/core"
)

var testTime = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func withReports(o Options, reports ...core.Report) Options {
	s := core.NewSnapshot(reports)
	o.Snapshot, o.Now = func() core.Snapshot { return s }, func() time.Time { return testTime }
	return o
}

func TestTickets(t *testing.T) {
	opener := func(secret byte) (*ticket.Opener, []byte) {
		o := ticket.NewOpener(testTime, func(string) (string, bool) { return "id", true })
		public, err := o.SetSecret(bytes.Repeat([]byte{secret}, 32))
		if err != nil {
			t.Fatal(err)
		}
		return o, public
	}
	agent := func(name string, key []byte, age time.Duration) core.Report {
		region, _, _ := strings.Cut(name, "/")
		return core.Report{Heard: testTime.Add(-age), Status: &core.Status{Region: core.RegionID(region), Agent: core.AgentID(name), TicketKey: key}}
	}
	o, key := opener(1)
	_, other := opener(2)
	const bearer = "Authorization: Bearer secret\r\n"
	replica := agent("eu-west/a", key, 0)
	for _, c := range []struct {
		name, header string
		second       core.Report
		disabled     bool
		parts        int
	}{
		{"shared certificate", bearer, replica, false, 1},
		{"two certificates", bearer, agent("eu-west/a", other, time.Second), false, 2},
		{"another region", bearer, agent("us-east/a", other, 0), false, 1},
		{"agent without tickets", bearer, agent("eu-west/a", nil, time.Second), false, 0},
		{"dead agent without tickets", bearer, agent("eu-west/a", nil, time.Minute), false, 1},
		{"unusable key", bearer, agent("eu-west/a", make([]byte, 32), 0), false, 0},
		{"disabled", bearer, replica, true, 0},
		{"no key", "", replica, false, 0},
		{"two keys", bearer + bearer, replica, false, 0},
		{"basic", "Authorization: Basic YTpi\r\n", replica, false, 0},
		{"X-Api-Key", bearer + "X-Api-Key: secret\r\n", replica, false, 0},
		{"another service's X-Api-Key", bearer + "X-Api-Key: sk-ant-x\r\n", replica, false, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			opts := withReports(options(euWest()), agent("eu-west/b", key, 0), c.second)
			opts.DisableTickets = c.disabled
			res, body := ask(t, serve(t, opts), post("/v2/models/a%20b/infer?rhumb_ticket=stale&x", c.header, "{}"))
			rest, sealed, _ := strings.Cut(res.Header.Get("Location"), "&rhumb_ticket=")
			if rest != "http://192.0.2.7:8080/v2/models/a%20b/infer?x" || len(strings.Fields(strings.ReplaceAll(sealed, ".", " "))) != c.parts {
				t.Fatalf("Location %s, want a ticket of %d parts", res.Header.Get("Location"), c.parts)
			}
			if c.parts == 0 {
				return
			}
			token, err := o.Open(sealed, ticket.Scope{Region: "eu-west", Method: "POST", Path: "/v2/models/a b/infer"}, testTime)
			if token != "secret" || strings.Contains(body, sealed) {
				t.Errorf("Open = %q, %v; body %s", token, err, body)
			}
		})
	}
}

func TestRoutesAndErrorFormats(t *testing.T) {
	const triton, openAI, anthropic = `{"error":"`, `"code":"model_not_found"`, `"type":"not_found_error"`
	extra := core.Report{Status: &core.Status{Region: "eu-west", ExtraPaths: []string{"/pooling", "/score/"}}}
	up, unknown := serve(t, withReports(options(euWest()), extra)), serve(t, withReports(options(&fakeDecider{err: ErrUnknownModel}), extra))
	for path, format := range map[string]string{
		"/v2/models/m/infer": triton, "/v1/models/m/generate": triton, "/v1/messages": anthropic, "/v1/messages/count_tokens": anthropic,
		"/v1/chat/completions": openAI, "/v1/responses/resp_1/cancel": openAI, "/v1/audio/speech": openAI, "/v1/models/org/m": openAI,
		"/rerank": openAI, "/v1/rerank": openAI, "/v2/rerank": openAI, "/tokenize": openAI, "/detokenize": openAI, "/pooling": openAI, "/score/": openAI,
	} {
		request := post(path, "", `{"model":"m"}`)
		if res, _ := ask(t, up, request); res.Header.Get("Location") != "http://192.0.2.7:8080"+path {
			t.Errorf("%s: %s %v", path, res.Status, res.Header)
		}
		if res, body := ask(t, unknown, request); res.StatusCode != http.StatusNotFound || !strings.Contains(body, format) {
			t.Errorf("%s: %s %s, want %s", path, res.Status, body, format)
		}
	}
	if res, _ := ask(t, up, post("/pooling/x", "", "{}")); res.StatusCode != http.StatusNotFound {
		t.Errorf("unlisted path: %s", res.Status)
	}
}

func TestGRPCIsToldToUseDNS(t *testing.T) {
	h, err := New(options(euWest()))
	if err != nil {
		t.Fatal(err)
	}
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/inference.GRPCInferenceService/ModelInfer", nil)
	r.ProtoMajor = 2
	r.Header.Set("Content-Type", "application/grpc")
	h.ServeHTTP(w, r)
	if w.Code != http.StatusOK || w.Header().Get("Grpc-Status") != "12" || !strings.Contains(w.Header().Get("Grpc-Message"), "DNS name inference.test") {
		t.Errorf("%d %v", w.Code, w.Header())
	}
}
