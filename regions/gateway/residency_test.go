package gateway_test

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

func TestResidency(t *testing.T) {
	keys, tokens := ring(t, keyring.Key{ID: "any"}, keyring.Key{ID: "eu", Geographies: []string{"eu", "ch"}}, keyring.Key{ID: "us", Geographies: []string{"us"}})
	const anyKey, euKey, usKey = 0, 1, 2
	const confined = "eu;@berlin,@paris"
	for _, c := range []struct {
		name, host   string
		key          int
		header       []string
		spilled      core.Residency
		unknownHosts bool
		status       int
		want         core.Residency // of the forwarded request
	}{
		{name: "unrestricted", status: 200},
		{name: "key", key: euKey, status: 200, want: "eu,ch"},
		{name: "key of another geography", key: usKey, status: 421},
		{name: "header narrows the key", key: euKey, header: []string{"Rhumb-Geography", "de"}, status: 200, want: "eu,ch;de"},
		{name: "header cannot widen the key", key: usKey, header: []string{"Rhumb-Geography", "eu"}, status: 421},
		{name: "malformed header", header: []string{"Rhumb-Geography", ""}, status: 400},
		{name: "host", host: "EU.example.test.:8443", status: 200, want: "eu"},
		{name: "host of another geography", host: "us.example.test", status: 421},
		{name: "host behind a proxy", header: []string{"X-Forwarded-Host", "x.test, us.example.test"}, status: 421},
		{name: "spilled in", spilled: "eu", header: []string{"Rhumb-Spill", "t"}, status: 200, want: "eu"},
		{name: "spilled in by mistake", spilled: "us", header: []string{"Rhumb-Spill", "t"}, status: 421},
		{name: "spilled in by an earlier release", header: []string{"Rhumb-Spill", "t", "X-Forwarded-Host", "us.example.test"}, status: 421},
		{name: "host with only", host: "near.example.test", status: 200, want: "@berlin,@paris"},
		{name: "host with only other regions", host: "far.example.test", status: 421},
		{name: "spilled in against only", header: []string{"Rhumb-Spill", "t", "X-Forwarded-Host", "far.example.test"}, status: 421},
		{name: "redirected with only", host: "192.0.2.1", header: []string{"Rhumb-Only", "berlin"}, status: 200, want: "@berlin"},
		{name: "header cannot widen only", host: "near.example.test", header: []string{"Rhumb-Only", "*"}, status: 200, want: "@berlin,@paris"},
		{name: "unlisted name", host: "llm.other.test", status: 200, want: confined},
		{name: "address", host: "[2001:db8::1]:8080", status: 200, want: confined},
		{name: "geography does not lift the confinement", host: "192.0.2.1", header: []string{"Rhumb-Geography", "de"}, status: 200, want: "de;" + confined},
		{name: "redirected from an unbound name", host: "192.0.2.1", header: []string{"Rhumb-Only", "*"}, status: 200},
		{name: "unbound name behind a proxy", host: "192.0.2.1", header: []string{"X-Forwarded-Host", "example.com"}, status: 200},
		{name: "spilled in at an address", host: "192.0.2.1", header: []string{"Rhumb-Spill", "t"}, status: 200},
		{name: "before the hosts are known", unknownHosts: true, status: 200, want: "de;eu"},
	} {
		t.Run(c.name, func(t *testing.T) {
			to := &recordingForwarder{}
			g := gateway.New(gateway.Options{
				Forward: to, Region: "berlin", Policy: gateway.Policy{Keys: keys},
				Geographies: func(core.RegionID) []string { return []string{"de", "eu"} },
				BoundHosts: func() (map[string]core.Residency, bool) {
					return map[string]core.Residency{
						"example.com": "", "eu.example.test": "eu", "us.example.test": "us",
						"near.example.test": "@berlin,@paris", "far.example.test": "@paris", core.UnlistedHost: confined,
					}, !c.unknownHosts
				},
				VerifySpill: func(*http.Request, time.Time) (core.SpilledIn, error) {
					return core.SpilledIn{From: "paris", Model: "llama", Key: "any", Residency: c.spilled}, nil
				},
			})
			r, w := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/v1/completions", strings.NewReader(`{"model":"llama"}`)), httptest.NewRecorder()
			r.Host = cmp.Or(c.host, r.Host)
			r.Header.Set("X-Api-Key", tokens[c.key])
			for i := 0; i < len(c.header); i += 2 {
				r.Header.Set(c.header[i], c.header[i+1])
			}
			g.ServeHTTP(w, r)
			if w.Code != c.status || (len(to.reqs) == 1) != (c.status == 200) {
				t.Fatalf("got %d %s, and %d requests were forwarded", w.Code, w.Body, len(to.reqs))
			}
			if c.status == 421 && (w.Header().Get("Rhumb-Reason") != "residency" || !strings.Contains(w.Body.String(), `"code":"residency"`)) {
				t.Errorf("the error has no type: %v %s", w.Header(), w.Body)
			}
			if c.status == 200 && to.reqs[0].Residency != c.want {
				t.Errorf("forwarded with %q, want %q", to.reqs[0].Residency, c.want)
			}
			got := core.Residency(w.Header().Get("Rhumb-Geography")).And(core.FromOnly(w.Header().Get("Rhumb-Only")))
			if c.spilled == "" && !c.unknownHosts && got != c.want {
				t.Errorf("the response confirms %q", got)
			}
		})
	}
}
