package gateway_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

// withAdapter makes the model v2 of its engines a LoRA adapter.
type withAdapter struct{ *engines }

func (withAdapter) Names() *names.Table { return names.Of("", listing.Model{Name: "v2", Base: "v1"}) }

func TestAdapterFromAHeaderReachesThePod(t *testing.T) {
	e := newEngines(t, gateway.Policy{})
	e.gateway = gateway.New(gateway.Options{Forward: withAdapter{e}})
	e.setRoutes(names.Route{Name: "tuned", Targets: []names.Target{{Model: "v2", Weight: 1}}})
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

func TestKeyMustListTheAdaptersInLoraPath(t *testing.T) {
	e := newEngines(t, gateway.Policy{}, keyring.Key{ID: "any"}, keyring.Key{ID: "listed", Models: []core.ModelName{"v1", "own", "v1:sql"}})
	for _, c := range []struct{ key, fields, want string }{
		{"any", `"lora_path":"other"`, "v1"},
		{"listed", `"lora_path":null`, "v1"},
		{"listed", `"lora_path":["own",null,"sql"],"user":"other"`, "v1"},
		{"listed", `"metadata":{"lora_path":"other"}`, "v1"},
		{"listed", `"lora_path":"other"`, "403"},
		{"listed", `"lora\u005fpath":"other"`, "403"},
		{"listed", `"lora_path":["own","other"]`, "403"},
		{"listed", `"lora_path":"other","lora_path":"own"`, "400"},
		{"listed", `"lora_path":"` + strings.Repeat("x", 256) + `"`, "400"},
	} {
		if got := e.served(c.key, "POST /v1/completions", `{"model":"v1",`+c.fields+`}`); got != c.want {
			t.Errorf("key %s with %.60s: got %s, want %s", c.key, c.fields, got, c.want)
		}
	}
}

func TestPaddingHidesNoAdapterOnTheGenerateRoutes(t *testing.T) {
	keys := map[string]keyring.Key{"any": {ID: "any"}, "listed": {ID: "listed", Models: []core.ModelName{"v1"}}}
	padded := `{"n":1.` + strings.Repeat("0", 300) + `,"lora_name":"other"}`
	for _, c := range []struct{ key, route, want string }{
		{"listed", "generate", "400"},
		{"listed", "generate_stream", "400"},
		{"listed", "infer", "v1"},
		{"any", "generate", "v1"},
	} {
		e := newEngines(t, gateway.Policy{}, keys[c.key]) // several tenants cannot send such a body at all
		if got := e.served(c.key, "POST /v2/models/v1/"+c.route, padded); got != c.want {
			t.Errorf("key %s on %s: got %s, want %s", c.key, c.route, got, c.want)
		}
	}
}
