package gateway_test

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

func TestRegionHealth(t *testing.T) {
	keys, _ := ring(t, keyring.Key{ID: "any"})
	g := gateway.New(gateway.Options{
		Forward: &recordingForwarder{}, Policy: gateway.Policy{Keys: keys},
		Geographies: func(core.RegionID) []string { return []string{"eu"} },
		BoundHosts: func() (map[string]core.Residency, bool) {
			return map[string]core.Residency{"eu.test": "eu", "us.test": "us"}, true
		},
		Health: func(model core.ModelName, within core.Residency) (string, bool) {
			return map[core.ModelName]string{"": "serving", "org/m": "draining"}[model], model == "" || within == "eu"
		},
	})
	for _, c := range []struct {
		method, host, path string
		status             int
		body               string
	}{
		{"GET", "any.test", "/rhumb/health", 200, "serving\n"},
		{"GET", "any.test", "/rhumb/health/org/m", 503, "draining\n"},
		{"HEAD", "any.test", "/rhumb/health/org/m", 503, ""},
		{"GET", "eu.test", "/rhumb/health/org/m", 200, "draining\n"},
		{"GET", "us.test", "/rhumb/health/org/m", 421, "geography us"},
		{"GET", "any.test", "/rhumb/health/typo", 404, ""},
		{"GET", "any.test", "/rhumb/healthy", 401, ""},
		{"POST", "any.test", "/rhumb/health", 401, ""},
	} {
		r, w := httptest.NewRequestWithContext(t.Context(), c.method, c.path, nil), httptest.NewRecorder()
		r.Host = c.host
		if g.ServeHTTP(w, r); w.Code != c.status || !strings.Contains(w.Body.String(), c.body) {
			t.Errorf("%s %s%s: got %d %q, want %d %q", c.method, c.host, c.path, w.Code, w.Body, c.status, c.body)
		}
	}
}
