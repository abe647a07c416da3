package connect

import (
	"cmp"
	"fmt"
	"net/http"
	"testing"
)

func TestPromptGoesOnlyToItsGeographies(t *testing.T) {
	for _, c := range []struct {
		name, path, terms string
		route             map[string]any
		unknown           bool   // the outside region does not know the key
		want              string // the header that the region must get
		only              string // likewise, unless it is *
	}{
		{name: "request", path: "/v1/completions?rhumb_geography=eu", want: "eu"},
		{name: "request for an unknown path", path: "/score?rhumb_geography=eu", want: "eu"},
		{name: "key", path: "/v1/completions", terms: "eu"},
		{name: "key that the nearest region does not know", path: "/v1/completions", terms: "eu", unknown: true},
		{name: "name", path: "/v1/completions", route: map[string]any{"geography": "eu"}, want: "eu"},
		{name: "name with only", path: "/v1/completions", route: map[string]any{"only": "inside"}, only: "inside"},
		{name: "request with only", path: "/v1/completions?rhumb_only=inside", route: map[string]any{"only": "*"}, only: "inside"},
		{name: "model with only on the default route", path: "/v1/completions", route: map[string]any{"models_only": map[string]string{"llama": "inside"}}, only: "inside"},
		{name: "model on the default route", path: "/v1/completions", route: map[string]any{"bound_models": map[string]string{"llama": "eu"}}, want: "eu"},
	} {
		t.Run(c.name, func(t *testing.T) {
			withRig(t, func(g *rig) {
				region := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					geography := r.Header.Get("Rhumb-Geography")
					if r.URL.Path == termsPath {
						geography = c.terms
					} else if got := r.Header.Get("Rhumb-Only"); got != cmp.Or(c.only, "*") {
						t.Errorf("the region got Rhumb-Only: %s", got)
					}
					fmt.Fprintf(w, `{"geography":%q}`, geography)
				})
				var other http.Handler = region
				if c.unknown {
					other = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) })
				}
				outside, inside := g.serve(other), g.serve(region)
				g.list("outside", outside)
				g.list("inside", inside)
				g.endpoints[1]["geographies"], g.route = []string{"eu"}, c.route
				g.connect()
				const body = `{"model":"llama","prompt":"private"}`
				if r := g.post("any", c.path, body); r.body != fmt.Sprintf(`{"geography":%q}`, c.want) {
					g.Errorf("got %d %q", r.status, r.body)
				}
				inside.kill()
				if r := g.post("any", c.path, body); r.status < http.StatusInternalServerError {
					g.Errorf("with its geography gone, got %d %q", r.status, r.body)
				}
				if outside.got("private") {
					g.Error("the prompt left its geography")
				}
			})
		})
	}
}
