package smoketest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/checkpass"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
)

// startResolver serves 127.0.0.1 for every A query and an empty answer otherwise.
func startResolver(t *testing.T) netip.AddrPort {
	c, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	go func() {
		b := make([]byte, 1500)
		for {
			n, from, err := c.ReadFrom(b)
			if err != nil {
				return
			}
			const header = 12
			question := header + bytes.IndexByte(b[header:n], 0) + 5 // the name's end, type and class
			a := append([]byte{b[0], b[1], 0x84, 0, 0, 1, 0, 0, 0, 0, 0, 0}, b[header:question]...)
			if b[question-3] == 1 { // A
				a[7] = 1
				a = append(a, 0xc0, header, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 127, 0, 0, 1)
			}
			_, _ = c.WriteTo(a, from)
		}
	}()
	return c.LocalAddr().(*net.UDPAddr).AddrPort()
}

func TestCheck(t *testing.T) {
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch {
		case r.Header.Get("Authorization") != "Bearer secret":
			http.Error(w, "who are you?", http.StatusUnauthorized)
		case r.URL.Path == "/v2/models/smol/generate":
			http.Error(w, "no such port", http.StatusNotImplemented)
		case r.URL.Path == "/v1/completions" && strings.Contains(string(body), `smol"`):
			_, _ = io.WriteString(w, `{"choices":[{"text":"!"}]}`)
		case r.URL.Path != "/v2/models/llama/generate" || !strings.Contains(string(body), `"max_tokens":1`):
			http.NotFound(w, r)
		default:
			_, _ = io.WriteString(w, `{"text_output":"!"}`)
		}
	}))
	defer s.Close()
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	port := s.Listener.Addr().(*net.TCPAddr).AddrPort().Port()
	// The server's certificate is for example.com and what is below it.
	o := Options{Zone: "example.com", Scheme: "https", Port: port, Key: "secret", Resolver: startResolver(t), Roots: &tls.Config{RootCAs: roots, ServerName: "example.com"}}
	good := o.Check(t.Context(), "eu", "llama")
	if good.Failed != "" || good.Name <= 0 || good.Ready < good.Name || good.First < good.Ready || good.All < good.First {
		t.Errorf("%+v", good)
	}
	for _, model := range []string{"smol", "org/smol"} {
		if got := o.Check(t.Context(), "eu", model); got.Failed != "" {
			t.Errorf("OpenAI-only model: %+v", got)
		}
	}
	stranger, untrusting := o, o
	stranger.Key, untrusting.Roots = "", nil
	all := Results{good, o.Check(t.Context(), "eu", "other"), stranger.Check(t.Context(), "eu", "llama"), untrusting.Check(t.Context(), "eu", "llama")}
	if all.Failed() != 3 {
		t.Errorf("%d failed:\n%v", all.Failed(), all)
	}
	for i, want := range []string{"ok", "404 Not Found", "401 Unauthorized: who are you?", "certificate"} {
		if line := strings.Split(all.String(), "\n")[1+i]; !strings.Contains(line, want) {
			t.Errorf("%q, want %q", line, want)
		}
	}
}

// An export must replace all earlier results.
func TestExport(t *testing.T) {
	var pushed atomic.Pointer[string]
	gateway := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		body := r.Method + " " + r.URL.Path + "\n" + string(text)
		pushed.Store(&body)
	}))
	defer gateway.Close()
	file := filepath.Join(t.TempDir(), "rhumb.prom")
	for _, all := range []Results{{{Region: "us", Model: "llama"}}, {{Region: "eu", Model: "llama", All: 1500, Failed: "nobody is there"}}} {
		for _, to := range []string{file, gateway.URL} {
			if err := all.Export(t.Context(), to); err != nil {
				t.Fatal(err)
			}
		}
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`rhumb_check_ok{model="llama",region="eu"} 0` + "\n", `rhumb_check_seconds{model="llama",region="eu"} 1.5` + "\n", "\nrhumb_check_timestamp_seconds "} {
		if !strings.Contains(string(text), want) || strings.Contains(string(text), `"us"`) {
			t.Errorf("want %q and no stale series in\n%s", want, text)
		}
	}
	// PUT replaces all metrics of the job.
	if body := *pushed.Load(); !strings.HasPrefix(body, "PUT /metrics/job/rhumb_check\n") || !strings.Contains(body, "rhumb_check_ok") {
		t.Errorf("the Pushgateway received %q", body)
	}
	if err := (Results{}).Export(t.Context(), filepath.Join(file, "below")); err == nil || !strings.Contains(err.Error(), "export results") {
		t.Errorf("%v", err)
	}
}

// The result must be "ok" only if the region's own pods produce output.
func TestCheckReportsWhatAClientWouldGet(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Rhumb-Region", "us")
		switch label, _, _ := strings.Cut(r.Host, "."); {
		case label == "portal":
			_, _ = io.WriteString(w, "<html>Sign in</html>")
		case label == "error":
			_, _ = io.WriteString(w, `{"error":"out of memory"}`)
		case label == "lost":
			http.Error(w, "pod lost", http.StatusBadGateway)
		case label == "us" && strings.HasPrefix(r.URL.Path, "/v1/"):
			t.Errorf("%s was requested after a success", r.URL.Path)
		case label == "embeds" && r.URL.Path != "/v1/embeddings":
			http.Error(w, "not a generative model", http.StatusBadRequest)
		default:
			_, _ = io.WriteString(w, `{"data":["!"]}`)
		}
	}))
	defer s.Close()
	o := Options{Zone: "zone.test", Scheme: "http", Port: s.Listener.Addr().(*net.TCPAddr).AddrPort().Port(), Resolver: startResolver(t)}
	for region, want := range map[string]string{
		"us": "ok", "eu": "spilled over to us", "embeds": "spilled over to us", "lost": "502 Bad Gateway: pod lost",
		"portal": "200 OK without a model's output", "error": "200 OK without a model's output",
	} {
		if got := o.Check(t.Context(), region, "llama"); !strings.HasPrefix(got.outcome(), want) {
			t.Errorf("%s: %q, want %q", region, got.outcome(), want)
		}
	}
	if got := o.CheckName(t.Context(), "llama", "llama"); got.outcome() != "served by us" || got.Spilled() {
		t.Errorf("by name: %+v", got)
	}
}

func TestSlowLookupIsNotOK(t *testing.T) {
	for want, r := range map[string]Result{
		"ok":                     {Region: "eu", Name: 900},
		"slow DNS":               {Region: "eu", Name: 5010},
		"served by us; slow DNS": {Region: anyRegion, ServedBy: "us", Name: 5010},
	} {
		if got, _, _ := strings.Cut(r.outcome(), ":"); got != want {
			t.Errorf("%+v: %q, want %q", r, got, want)
		}
	}
}

// A name that ends in a dot is not tried in the machine's search domains.
func TestLookupsAreAbsolute(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var asked string
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{DNSStart: func(i httptrace.DNSStartInfo) {
		asked = i.Host
		cancel()
	}})
	o := Options{Resolver: startResolver(t)}
	if c, err := o.dial(ctx, "tcp", "eu.route.zone.test:443"); err == nil {
		_ = c.Close()
	}
	if asked != "eu.route.zone.test." {
		t.Errorf("looked up %q", asked)
	}
}

func TestPassNamesTheRegionThatGetsIt(t *testing.T) {
	now := time.Now()
	authority, err := fleet.NewAuthority("test", now, 1000*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	operator, err := authority.Issue(fleet.Request{Role: fleet.RoleOperator, Name: "a", Lifetime: time.Hour}, now)
	if err != nil {
		t.Fatal(err)
	}
	here, elsewhere := checkpass.NewChecker("us", fleet.NewRoots(authority)), checkpass.NewChecker("eu", fleet.NewRoots(authority))
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if w.Header().Set("Rhumb-Region", "us"); r.Method == http.MethodGet {
			return
		}
		if _, err := elsewhere.Check(r.Header.Get(checkpass.Header), now); err == nil {
			t.Error("another region accepts the pass")
		}
		if _, err := here.Check(r.Header.Get(checkpass.Header), now); err != nil {
			http.Error(w, err.Error(), http.StatusUnauthorized)
			return
		}
		_, _ = io.WriteString(w, `{"text_output":"!"}`)
	}))
	defer s.Close()
	o := Options{Zone: "zone.test", Scheme: "http", Port: s.Listener.Addr().(*net.TCPAddr).AddrPort().Port(), Resolver: startResolver(t), Operator: operator}
	for _, got := range []Result{o.Check(t.Context(), "us", "llama"), o.CheckName(t.Context(), "llama", "llama")} {
		if got.Failed != "" {
			t.Errorf("%+v", got)
		}
	}
}

func TestCheckWorksForEveryKindOfModel(t *testing.T) {
	const tensors, text = `200 {"inputs":[{"name":"X"}]}`, `200 {"inputs":[{"name":"text_input"}]}`
	const generate, metadata = "/v2/models/m/generate", "/v2/models/m"
	cases := map[string]struct {
		pod  map[string]string // "STATUS BODY" by path; any other gets 404
		want string
	}{
		"chat":            {map[string]string{"/v1/chat/completions": `200 {"choices":[{}]}`}, "ok"},
		"tei-reranker":    {map[string]string{"/v1/embeddings": "424 no", "/rerank": `200 [{"score":1}]`}, "ok"},
		"classifier":      {map[string]string{"/v1/embeddings": "400 no", "/rerank": "400 no", "/classify": `200 {"data":[]}`}, "ok"},
		"whisper":         {map[string]string{"/v1/completions": "400 no", "/v1/audio/transcriptions": `200 {"text":""}`}, "ok"},
		"speech":          {map[string]string{"/v1/audio/speech": "200 ID3 and so on"}, "ok"},
		"other-voices":    {map[string]string{"/v1/audio/speech": "400 no such voice"}, backends.UntestedAPI},
		"images":          {map[string]string{"/v1/images/generations": "500 too costly for a check"}, backends.UntestedAPI},
		"images-or-text":  {map[string]string{"/v1/completions": "400 no", "/v1/images/generations": `200 {"data":[{}]}`}, "ok"},
		"tensors":         {map[string]string{generate: "400 no", metadata: tensors}, backends.UntestedTensors},
		"tensors-500":     {map[string]string{generate: "500 no", metadata: tensors}, backends.UntestedTensors},
		"broken-triton":   {map[string]string{generate: "400 dead", metadata: text}, "400 Bad Request: dead"},
		"broken-text":     {map[string]string{"/v1/completions": "400 dead", "/v1/audio/speech": "400 no"}, "400 Bad Request: dead"},
		"broken-embedder": {map[string]string{"/v1/embeddings": "424 dead", "/rerank": "424 no"}, "424 Failed Dependency: dead"},
		"broken-whisper":  {map[string]string{"/v1/audio/transcriptions": "500 dead"}, "500 Internal Server Error: dead"},
		"unknown":         {nil, "404 Not Found: unknown model"},
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		region, _, _ := strings.Cut(r.Host, ".")
		pod := cases[region].pod
		if w.Header().Set("Rhumb-Region", region); pod == nil {
			w.Header().Set("Rhumb-Reason", "unknown-model")
			http.Error(w, "unknown model", http.StatusNotFound)
			return
		}
		if r.URL.Path == "/v1/audio/transcriptions" {
			file, _, err := r.FormFile("file")
			if err != nil || r.FormValue("model") != "m" {
				t.Errorf("the form is not valid: %v", err)
			} else if audio, _ := io.ReadAll(file); http.DetectContentType(audio) != "audio/wave" {
				t.Errorf("the file is %.50q", audio)
			}
		} else if body, _ := io.ReadAll(r.Body); r.Method == http.MethodPost && !json.Valid(body) {
			t.Errorf("%s got %s", r.URL.Path, body)
		}
		status, body, _ := strings.Cut(cmp.Or(pod[r.URL.Path], "404 no such path"), " ")
		code, _ := strconv.Atoi(status)
		w.WriteHeader(code)
		_, _ = io.WriteString(w, body)
	}))
	defer s.Close()
	o := Options{Zone: "zone.test", Scheme: "http", Port: s.Listener.Addr().(*net.TCPAddr).AddrPort().Port(), Resolver: startResolver(t)}
	for region, c := range cases {
		got := o.Check(t.Context(), region, "m")
		if got.Name = 0; got.outcome() != c.want {
			t.Errorf("%s: %q, want %q", region, got.outcome(), c.want)
		}
	}
}
