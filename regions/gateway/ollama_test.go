package gateway_test

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/regions/gateway"
)

func TestOllamaControls(t *testing.T) {
	e, open := tenantEngines(t, "num_batch"), newEngines(t, gateway.Policy{})
	for _, c := range []struct{ fields, status, want string }{
		{`"prompt":"a","keep_alive":0`, "v1", `"prompt":"a"`},
		{`"prompt":"","keep_alive":-1`, "v1", `"prompt":""`},
		{`"Options":{"num_gpu":0,"num_predict":5,"num_ctx":9,"num_batch":1,"num_thread":99}`, "v1", `"options":{"num_predict":5,"num_ctx":9,"num_batch":1}`},
		{`"options":null`, "v1", ""},
		{`"prompt":"","keep_alive":"0s"`, "403", ""},
		{`"keep_alive":0.0,"messages":[]`, "403", ""},
		{`"options":{"num_predict":1},"OPTIONS":{"num_predict":-1}`, "400", ""},
		{`"options":{"num_predict":1,"num_predict":-1}`, "400", ""},
	} {
		body, want := `{"model":"v1",`+c.fields+`}`, `/api/generate {"model":"v1",`+cmp.Or(c.want, c.fields)+`}`
		if got := e.served("any", "POST /api/generate", body); got != c.status || got == "v1" && e.last != want {
			t.Errorf("%s: got %s, forwarded %s", c.fields, got, e.last)
		}
	}
	const unload = `{"model":"v1","keep_alive":0,"options":{"num_gpu":0}}`
	if open.served("", "POST /api/generate", unload); open.last != "/api/generate "+unload {
		t.Errorf("without keys, forwarded %s", open.last)
	}
	if e.served("any", "POST /api/chat", `{"model":"v1","options":{"num_predict":5}}`); e.reqs[len(e.reqs)-1].MaxTokens != 5 {
		t.Errorf("the limit was not read: %+v", e.reqs[len(e.reqs)-1])
	}
	if !gateway.IsControl("num_gpu") || gateway.IsControl("num_predict") {
		t.Error("allow_controls must accept exactly the options that are withheld")
	}
}

func TestRelayPassesOllamaRequestsUnchanged(t *testing.T) {
	e := newEngines(t, gateway.Policy{})
	for _, c := range []struct {
		method, path, body string
		streams            bool
	}{
		{http.MethodPost, "/api/chat", `{"model":"v1","keep_alive":0}`, true},
		{http.MethodPost, "/api/generate", `{"model":"v1","stream":false}`, false},
		{http.MethodPost, "/api/embed", `{"model":"v1","stream":true}`, false},
		{http.MethodPost, "/api/show", `{"name":"v1"}`, false},
		{http.MethodGet, "/api/tags", "", false},
		{http.MethodHead, "/", "", false},
	} {
		r := httptest.NewRequestWithContext(t.Context(), c.method, c.path, strings.NewReader(c.body))
		gateway.NewRelay(e).ServeHTTP(httptest.NewRecorder(), r)
		if req := e.reqs[len(e.reqs)-1]; e.last != c.path+" "+c.body || req.Streams != c.streams || !req.Replayable {
			t.Errorf("%s: forwarded %s as %+v", c.path, e.last, req)
		}
	}
}
