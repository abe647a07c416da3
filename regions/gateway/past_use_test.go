package gateway_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

// periodLimits has each daily and monthly limit, at a value that 100 tokens use up.
var periodLimits = []quota.Limits{{TokensPerDay: 100}, {TokensPerMonth: 100}, {Budget: 100 * cent}}

// limit gives alice and her team new limits.
func (g *teamGateway) limit(team string, ofTeam, ofKey quota.Limits) {
	policy := g.options.Policy
	keys, tokens := ring(g.t, keyring.Key{ID: "alice", Team: team, Limits: ofKey})
	policy.Keys = keys
	policy.Book.Teams = map[string]budget.Team{"research": {Limits: ofTeam}}
	g.alice = tokens[0]
	g.SetPolicy(policy)
}

func TestNewLimitIncludesPastUse(t *testing.T) {
	var none quota.Limits
	for _, limits := range periodLimits {
		for _, earlier := range []quota.Limits{none, {RequestsPerMinute: 100}, {TokensPerMonth: 1e6}} {
			for _, team := range []string{"", "research"} {
				withTeam(t, none, none, func(t *testing.T, g *teamGateway) {
					set := func(l quota.Limits) {
						if team == "" {
							g.limit(team, none, l)
						} else {
							g.limit(team, l, none)
						}
					}
					set(earlier)
					expectResponse(t, generates(99).send(g, g.alice), http.StatusOK)
					set(limits)
					expectResponse(t, generates(1).send(g, g.alice), http.StatusOK)
					expectResponse(t, generates(1).send(g, g.alice), http.StatusTooManyRequests)
				})
			}
		}
	}
}

func TestNewLimitIncludesAUsersPastUse(t *testing.T) {
	for _, limits := range periodLimits {
		for _, earlier := range []quota.Limits{{}, {RequestsPerMinute: 100}, {TokensPerDay: 1e6}, {TokensPerMonth: 1e6}} {
			for _, team := range []string{"", "research"} {
				withTeam(t, quota.Limits{}, quota.Limits{}, func(t *testing.T, g *teamGateway) {
					set := func(l quota.Limits) {
						keys, tokens := ring(t, keyring.Key{ID: "webui", Team: team, UserFrom: "header:X-User", UserLimits: l})
						g.alice = tokens[0]
						g.edit(func(p *gateway.Policy) { p.Keys = keys })
					}
					set(earlier)
					expectResponse(t, generates(99).send(g, g.alice, "X-User", "ana"), http.StatusOK)
					set(limits)
					expectResponse(t, generates(1).send(g, g.alice, "X-User", "ana"), http.StatusOK)
					expectResponse(t, generates(1).send(g, g.alice, "X-User", "ana"), http.StatusTooManyRequests)
					expectResponse(t, generates(1).send(g, g.alice, "X-User", "ben"), http.StatusOK)
				})
			}
		}
	}
}

func TestHolderWithoutLimitsSeesItsUsage(t *testing.T) {
	withTeam(t, quota.Limits{}, quota.Limits{}, func(t *testing.T, g *teamGateway) {
		g.limit("", quota.Limits{}, quota.Limits{})
		expectResponse(t, generates(30).send(g, g.alice), http.StatusOK)
		<-time.After(24 * time.Hour)
		expectResponse(t, generates(7).send(g, g.alice), http.StatusOK)
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/rhumb/key", http.NoBody)
		r.Header.Set("X-Api-Key", g.alice)
		g.ServeHTTP(w, r)
		if want := `"used":{"budget":0.37,"tokens_per_day":7,"tokens_per_month":37}`; !strings.Contains(w.Body.String(), want) {
			t.Errorf("got %s, want %s", w.Body, want)
		}
	})
}

func TestDailyAndMonthlyLimitsAdmitAlike(t *testing.T) {
	for _, limits := range periodLimits {
		// A burst passes the limit by at most one request, and loses none to reservations that turn out too large.
		for used, wantServed := range map[int64]int64{30: 4, 1: 60} {
			withTeam(t, quota.Limits{}, limits, func(t *testing.T, g *teamGateway) {
				j := generates(used)
				j.maxTokens = 30
				j.takes = time.Second
				var served atomic.Int64
				var wg sync.WaitGroup
				for range 60 {
					wg.Go(func() {
						if j.send(g, g.alice).Code == http.StatusOK {
							served.Add(1)
						}
					})
				}
				wg.Wait()
				if served.Load() != wantServed {
					t.Errorf("%+v: %d requests of %d tokens were served, want %d", limits, served.Load(), used, wantServed)
				}
			})
		}
	}
}
