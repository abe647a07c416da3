package gateway_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

// unlikePods have an adapter, two versions and two context sizes.
type unlikePods struct{ gateway.Forwarder }

func (unlikePods) Names() *names.Table {
	return names.Of("de", listing.Model{Name: "legal", Base: "llama"}, listing.Model{Name: "llama", Versions: []int64{1, 2}, Contexts: []int64{100, 900}})
}

func TestUsesAreCounted(t *testing.T) {
	for _, c := range []struct{ path, body, want string }{
		{"/v1/chat/completions", `{"model":"llama","max_tokens":100}`, `["llama"]`},
		{"/v1/chat/completions", `{"model":"legal"}`, `["llamalegal|0|0||"]`},
		{"/v1/chat/completions", `{"model":"llama","max_tokens":5000}`, `["llama|0|100||"]`},
		{"/v1/chat/completions?rhumb_geography=eu", `{"model":"llama"}`, `["llama|0|0|eu|"]`},
		{"/v2/models/llama/versions/2/infer", `{}`, `["llama|2|0||"]`},
		{"/v1/chat/completions?rhumb_geography=us", `{"model":"llama"}`, `[]`},
		{"/v1/chat/completions", `{"model":"made-up"}`, `[]`},
	} {
		g := gateway.New(gateway.Options{
			Region: "de", Forward: unlikePods{limitedPod(func(http.ResponseWriter, *http.Request) {})},
			Geographies: func(core.RegionID) []string { return []string{"eu"} },
		})
		g.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, c.path, strings.NewReader(c.body)))
		var got []string
		list, _ := g.Uses(usage.Filter{Minutes: 60}).(requirements.List)
		for _, r := range list.Rows {
			got = append(got, string(r.Model)+r.ID())
		}
		if fmt.Sprintf("%q", got) != c.want {
			t.Errorf("%s %s: got %q, want %s", c.path, c.body, got, c.want)
		}
		if listed := g.Requests(usage.Filter{Model: "llama", Adapters: true, Limit: 9}); len(listed) < len(got) {
			t.Errorf("%s is not among the model's requests", c.body)
		}
	}
}
