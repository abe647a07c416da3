package gateway_test

import (
	"net/http"
	"net/http/httptest"
	"reflect"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

func TestLimitsFollowTheKeys(t *testing.T) {
	g := newLimitedGateway(t, quota.Limits{RequestsPerMinute: 2})
	expect := func(step string, want ...usage.KeyLimits) {
		t.Helper()
		if got := g.Limits(usage.Filter{Limit: 10}, []string{"team", "unknown"}); !reflect.DeepEqual(got, append([]usage.KeyLimits{}, want...)) {
			t.Errorf("%s: got %+v, want %+v", step, got, want)
		}
	}
	state := func(used, limit, refused int64) usage.KeyLimits {
		return usage.KeyLimits{Key: "team", Refused: refused, Limits: []usage.Limit{{Name: "requests_per_minute", Used: used, Limit: limit}}}
	}
	for range 3 {
		g.chat()
	}
	expect("at the limit", state(2, 2, 1))
	raised, _ := ring(t, keyring.Key{ID: "team", Limits: quota.Limits{RequestsPerMinute: 9}})
	g.SetPolicy(gateway.Policy{Keys: raised})
	expect("with a higher limit", state(2, 9, 1))
	g.now = g.now.Add(2 * time.Hour)
	expect("on the next day", state(0, 9, 0))
	revoked, _ := ring(t, keyring.Key{ID: "other"})
	g.SetPolicy(gateway.Policy{Keys: revoked})
	expect("after a revocation")
}

func TestDefaultKeyStandsInOnlyIfItExists(t *testing.T) {
	for id, want := range map[string]int{"": http.StatusUnauthorized, "missing": http.StatusUnauthorized, "team": http.StatusOK} {
		o := gateway.DefaultOptions(limitedPod(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) }))
		o.Policy.Keys, _ = ring(t, keyring.Key{ID: "team"})
		o.DefaultKey = id
		w := httptest.NewRecorder()
		gateway.New(o).ServeHTTP(w, chatRequest("wrong"))
		expectResponse(t, w, want)
		terms := httptest.NewRecorder()
		gateway.New(o).ServeHTTP(terms, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/rhumb/terms", http.NoBody))
		if terms.Code != w.Code {
			t.Errorf("default key %q: the terms have status %d, and a request %d", id, terms.Code, w.Code)
		}
	}
}

func TestRecordsMarkLowPriority(t *testing.T) {
	for priority, want := range map[string]bool{"low": true, "normal": false} {
		g := newLimitedGateway(t, quota.Limits{})
		r := chatRequest(g.token)
		r.Header.Set("Rhumb-Priority", priority)
		g.send(r)
		if got := g.Requests(usage.Filter{Limit: 10}); len(got) != 1 || got[0].LowPriority != want {
			t.Errorf("priority %s: got %+v", priority, got)
		}
	}
}
