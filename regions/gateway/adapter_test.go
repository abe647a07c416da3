package gateway_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/modelroute"
)

// withAdapter makes the model v2 of its engines a LoRA adapter.
type withAdapter struct{ *engines }

func (withAdapter) IsAdapter(name regions.ModelName) bool { return name == "v2" }

func TestAdapterFromAHeaderReachesThePod(t *testing.T) {
	e := newEngines(t, gateway.Policy{})
	e.gateway = gateway.New(gateway.Options{Forward: withAdapter{e}})
	e.setRoutes(modelroute.Route{Name: "tuned", Targets: []modelroute.Target{{Model: "v2", Weight: 1}}})
	const file = "--b\r\nContent-Disposition: form-data; name=\"file\"\r\n\r\nx\r\n"
	large := strings.Repeat("x", 2<<20)
	for _, c := range []struct{ header, path, body, want string }{
		{"v2", "/v1/completions", `{"prompt":"a"}`, `{"prompt":"a","model":"v2"}`},
		{"tuned", "/v1/completions", `{"prompt":"a"}`, `{"prompt":"a","model":"v2"}`},
		{"v2", "/v1/completions", " { \n } \n", ` {"model":"v2"}`},
		{"v2", "/v1/completions", `{"model":""}`, `{"model":"v2","model":"v2"}`},
		{"v2", "/v1/completions", `{"prompt":"` + large + `"}`, `{"prompt":"` + large + `","model":"v2"}`},
		{"v2", "/v1/completions", `{"model":"v2" }`, `{"model":"v2" }`},
		{"v2", "/v1/completions", `{"model":"v1"}`, `{"model":"v1"}`},
		{"v1", "/tokenize", `{}`, `{}`},
		{"v2", "/v1/audio/transcriptions", file + "--b--\r\n", file + "--b\r\nContent-Disposition: form-data; name=\"model\"\r\n\r\nv2\r\n--b--\r\n"},
	} {
		w := e.send("", "POST "+c.path, c.body, "Rhumb-Model", c.header, "Content-Type", "multipart/form-data; boundary=b")
		if w.Code != http.StatusOK || e.last != c.path+" "+c.want {
			t.Errorf("%s with %.50q: status %d, forwarded %.200q", c.header, c.body, w.Code, e.last)
		}
	}
	w := e.send("", "POST /v1/completions", `{"model":null}`, "Rhumb-Model", "v2")
	if w.Code == http.StatusOK && !strings.HasSuffix(e.last, `,"model":"v2"}`) {
		t.Errorf("a null model was forwarded as %s", e.last)
	}
}
