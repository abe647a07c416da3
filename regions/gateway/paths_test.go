package gateway_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/apipath"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

func TestEveryPathNeedsAKeyForItsModel(t *testing.T) {
	e := newEngines(t, gateway.Policy{}, keyring.Key{ID: "one", Models: []core.ModelName{"v2"}}, keyring.Key{ID: "two", Models: []core.ModelName{"v1", "v2"}})
	for _, path := range append(apipath.All(), "/") {
		for _, c := range []struct{ key, body, want string }{
			{"", `{"model":"v2"}`, "401"},
			{"one", `{"model":"v1"}`, "403"},
			{"one", `{"model":"v2"}`, "v2"},
			{"one", `{"inputs":"a"}`, "v2"},
			{"two", `{"inputs":"a"}`, "400"},
		} {
			got := e.served(c.key, "POST "+path, c.body)
			if got != c.want {
				t.Errorf("%s, %+v: got %s", path, c, got)
			}
			// A server with several models would otherwise choose one.
			if got == "v2" && (!strings.HasPrefix(e.last, path+" ") || !strings.Contains(e.last, `"model":"v2"`)) {
				t.Errorf("%s, %+v: the pod got %s", path, c, e.last)
			}
		}
	}
}

func TestEveryPathCountsTowardLimits(t *testing.T) {
	for _, path := range append(apipath.All(), "/") {
		g := newLimitedGateway(t, quota.Limits{RequestsPerMinute: 1})
		g.pod = func(http.ResponseWriter, *http.Request) {}
		if first, second := g.send(postOf(path, `"input":"a"`)), g.send(postOf(path, `"input":"a"`)); first.Code != 200 || second.Code != 429 {
			t.Errorf("%s: got %d and %d", path, first.Code, second.Code)
		}
	}
}

// Without counts from the engine, the size is all that is billed. A short text in a well-known field must not hide a long one.
func TestTextCountsInEachServersFields(t *testing.T) {
	text := strings.Repeat("ab c", 1000)
	e := newEngines(t, gateway.Policy{})
	for path, field := range map[string]string{
		"/embed": "inputs", "/": "inputs", "/predict": "inputs", "/similarity": "inputs", "/tokenize": "inputs", "/rerank": "texts", "/classify": "input",
		"/v1/ranking": "passages", "/v1/systemone": "state", "/v1/decisions": "questions", "/v1/images/generations": "prompt",
	} {
		e.send("", "POST "+path, `{"model":"v1","query":"a","`+field+`":["`+text+`"]}`)
		if req := e.reqs[len(e.reqs)-1]; req.PromptBytes < len(text) || req.NoSlot != (path == "/tokenize") {
			t.Errorf("%s: %d bytes count; without a slot: %t", path, req.PromptBytes, req.NoSlot)
		}
	}
}

func TestImageEditNamesItsModelInAForm(t *testing.T) {
	e := newEngines(t, gateway.Policy{}, keyring.Key{ID: "k", Models: []core.ModelName{"v2"}})
	for model, want := range map[string]int{"v2": 200, "v1": 403} {
		r := httptest.NewRequest(http.MethodPost, "/v1/images/edits", strings.NewReader("--b\r\nContent-Disposition: form-data; name=\"model\"\r\n\r\n"+model+"\r\n--b--\r\n"))
		r.Header = http.Header{"Content-Type": {"multipart/form-data; boundary=b"}, "Authorization": {"Bearer " + e.tokens["k"]}}
		w := httptest.NewRecorder()
		if e.gateway.ServeHTTP(w, r); w.Code != want {
			t.Errorf("%s: got %d %s", model, w.Code, w.Body)
		}
	}
}

// Another server might have its administration there.
func TestTEIsGeneralPathsReachOnlyTEI(t *testing.T) {
	e := newEngines(t, gateway.Policy{}, keyring.Key{ID: "k", Models: []core.ModelName{"v2"}})
	for request, body := range map[string]string{"GET /info": "", "POST /": "{}"} {
		if got := e.served("k", request, body); got != "v2" || e.reqs[len(e.reqs)-1].Engine != engine.TEI {
			t.Errorf("%s: got %s for %+v", request, got, e.reqs)
		}
	}
}

func TestListedPathStaysAnExtraPath(t *testing.T) {
	for _, path := range apipath.All() {
		mayBeExtra := apipath.Of(path).MayBeExtra
		if err := gateway.CheckExtraPath(path); (err == nil) != mayBeExtra {
			t.Errorf("listing %s: %v", path, err)
		}
		e := newEngines(t, gateway.Policy{ExtraPaths: []string{path}})
		if e.send("", "POST "+path, `{"model":"v1"}`); e.reqs[0].Replayable == mayBeExtra {
			t.Errorf("%s may be repeated: %t", path, e.reqs[0].Replayable)
		}
	}
}

func TestRefusedPathNamesTheSetting(t *testing.T) {
	e := newEngines(t, gateway.Policy{})
	for _, path := range []string{"/v1/new", "/new", "/v1/responses/new"} {
		if w := e.send("", "POST "+path, `{"model":"v1"}`); w.Code != http.StatusNotFound || !strings.Contains(w.Body.String(), "agent.extra_paths") || len(e.reqs) > 0 {
			t.Errorf("%s: got %d %s", path, w.Code, w.Body)
		}
	}
}

func TestListWithoutV1SuitsInfinitysClient(t *testing.T) {
	e := newEngines(t, gateway.Policy{}, keyring.Key{ID: "k", Models: []core.ModelName{"v2"}})
	got := e.send("k", "GET /models", "").Body.String()
	if strings.Count(got, `"id"`) != 1 || !strings.Contains(got, `"id":"v2"`) || !strings.Contains(got, `"stats":{}`) || strings.Contains(got, "owned_by") {
		t.Errorf("got %s", got)
	}
}
