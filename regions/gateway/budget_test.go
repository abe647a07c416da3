package gateway_test

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/resumeoffer"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/gatewaytest"
	"github.com/rhumb-lb/rhumb/regions/placement"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// cent is what a token of output costs in these tests.
const cent = budget.Unit / 100

// job is a request, and what its pod does with it.
type job struct {
	model     string // llama if empty
	maxTokens int64
	tokens    usage.Tokens
	takes     time.Duration
	began     func() // may be nil
}

type jobKey struct{}

// jobPods is a Forwarder that carries out jobs. The model "down" has no pod, and "tuned" is an adapter of llama.
// Its pods are never full, so jobs wait in its queue only for limits.
type jobPods struct {
	gatewaytest.NoPods
	queue *proxy.Proxy
}

func newJobPods() jobPods {
	return jobPods{queue: proxy.New(proxy.DefaultOptions(placement.New(placement.DefaultOptions("here"))))}
}

func (p jobPods) FreeLimit(team, key string) { p.queue.FreeLimit(team, key) }

var jobModels = names.Of("", listing.Model{Name: "tuned", Base: "llama"}, listing.Model{Name: "llama:alias", Short: "alias", Base: "llama"})

func (jobPods) Names() *names.Table { return jobModels }

func (p jobPods) Forward(w http.ResponseWriter, r *http.Request, req *core.Query) {
	if q := meter.FromContext(r.Context()).Quota; q != nil && !p.queue.AwaitQuota(r.Context(), req.Request, q) {
		reason, text, _ := q.Refuse()
		w.Header().Set("Rhumb-Reason", reason)
		http.Error(w, text, http.StatusTooManyRequests)
		return
	}
	if req.Model == "down" {
		w.Header().Set("Rhumb-Reason", "no-pod")
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	j := r.Context().Value(jobKey{}).(job)
	if j.began != nil {
		j.began()
	}
	<-time.After(j.takes)
	meter.FromContext(r.Context()).Tokens = j.tokens
	w.WriteHeader(http.StatusOK)
}

// send sends the job with pairs of header names and values. Its prompt is estimated at more than its input.
func (j job) send(to http.Handler, token string, headers ...string) *httptest.ResponseRecorder {
	body := fmt.Sprintf(`{"model":%q,"prompt":%q`, cmp.Or(j.model, "llama"), strings.Repeat("token ", int(j.tokens.Input)+1))
	if j.maxTokens > 0 {
		body += fmt.Sprintf(`,"max_tokens":%d`, j.maxTokens)
	}
	ctx := context.WithValue(context.Background(), jobKey{}, j)
	r, w := httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/completions", strings.NewReader(body+"}")), httptest.NewRecorder()
	r.Header.Set("X-Api-Key", token)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	to.ServeHTTP(w, r)
	return w
}

// teamGateway has the keys alice and bob in the team research.
type teamGateway struct {
	*gateway.Gateway
	t          *testing.T
	options    gateway.Options
	alice, bob string // tokens

	mu   sync.Mutex
	last usage.Record
}

// withTeam runs a test in virtual time, from 1 January 2000.
func withTeam(t *testing.T, team, alice quota.Limits, test func(*testing.T, *teamGateway)) {
	t.Helper()
	virtualtime.Test(t, func(t *testing.T) {
		keys, tokens := ring(t, keyring.Key{ID: "alice", Team: "research", Limits: alice}, keyring.Key{ID: "bob", Team: "research"})
		g := &teamGateway{t: t, alice: tokens[0], bob: tokens[1]}
		g.options = gateway.Options{
			Forward: newJobPods(), Registry: prometheus.NewRegistry(),
			Policy: gateway.Policy{Keys: keys, Book: budget.Book{
				Teams:  map[string]budget.Team{"research": {Limits: team}},
				Prices: map[budget.Item]budget.Price{{Model: "llama"}: {Output: 1e6 * cent}},
			}},
			Record: func(r *usage.Record) {
				g.mu.Lock()
				defer g.mu.Unlock()
				g.last = *r
			},
			Lost: func(context.Context, net.Conn, time.Time, bool) bool {
				<-time.After(3 * time.Second)
				return true
			},
		}
		g.Gateway = gateway.New(g.options)
		test(t, g)
	})
}

func (g *teamGateway) lastRecord() usage.Record {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.last
}

func (g *teamGateway) edit(change func(*gateway.Policy)) {
	p := &g.options.Policy
	p.Book = p.Book.Clone()
	change(p)
	g.SetPolicy(*p)
}

func (g *teamGateway) expectSpent(want usage.Money) {
	g.t.Helper()
	if got := usage.Money(g.TeamLimits(usage.Filter{Limit: 1})[0].Limits[0].Used); got != want {
		g.t.Errorf("the team has spent %v, want %v", got, want)
	}
}

func (g *teamGateway) expectRatios(want string) {
	g.t.Helper()
	families, err := g.options.Registry.Gather()
	var got []string
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "rhumb_budget_used_ratio" {
				got = append(got, fmt.Sprint(m.GetLabel()[2].GetValue(), "=", m.GetGauge().GetValue()))
			}
		}
	}
	if err != nil || strings.Join(got, " ") != want {
		g.t.Errorf("the ratios are %v (%v), want %s", got, err, want)
	}
}

func expectText(t *testing.T, w *httptest.ResponseRecorder, want string) {
	t.Helper()
	if !strings.Contains(w.Body.String(), want) {
		t.Errorf("got %s, want %s", w.Body, want)
	}
}

func generates(tokens int64) job {
	return job{tokens: usage.Tokens{Output: tokens}, takes: time.Second}
}

func TestMonthlyLimitsCloseAndReopen(t *testing.T) {
	withTeam(t, quota.Limits{Budget: 100 * cent}, quota.Limits{TokensPerMonth: 80}, func(t *testing.T, g *teamGateway) {
		expectResponse(t, generates(80).send(g, g.alice), 200)
		<-time.After(30 * 24 * time.Hour)
		g.expectRatios("alice=1 research=0.8")
		expectText(t, generates(1).send(g, g.alice), "the API key alice has used its monthly budget of 80 tokens; it reopens on 2000-02-01")
		expectResponse(t, generates(20).send(g, g.bob), 200)
		w := generates(1).send(g, g.bob)
		expectResponse(t, w, 429, "Rhumb-Reason", "limit-monthly", "X-Should-Retry", "false", "Retry-After", "86398")
		expectText(t, w, "the team research has used its monthly budget of 1; it reopens on 2000-02-01 at 00:00 UTC")
		if got := g.TeamLimits(usage.Filter{Key: "bob", Limit: 1}); got[0].Refused != 1 {
			t.Errorf("got %+v, want one refusal by the team", got)
		}
		<-time.After(86398 * time.Second)
		g.expectRatios("research=0")
		expectResponse(t, generates(1).send(g, g.alice), 200)
	})
}

func TestBurstGetsExactlyItsBudget(t *testing.T) {
	for _, maxTokens := range []int64{0, 3, 50, 1 << 40} {
		withTeam(t, quota.Limits{Budget: 100 * cent}, quota.Limits{}, func(t *testing.T, g *teamGateway) {
			j := generates(3)
			j.maxTokens = maxTokens
			var clients sync.WaitGroup
			for range 100 {
				clients.Go(func() {
					if w := j.send(g, g.bob); w.Code != http.StatusOK {
						expectResponse(t, w, 429, "Rhumb-Reason", "limit-monthly")
						g.expectSpent(102 * cent)
					}
				})
			}
			clients.Wait()
			g.expectSpent(102 * cent)
		})
	}
}

func TestRequestWaitsOnlyWhileTheRestIsReserved(t *testing.T) {
	withTeam(t, quota.Limits{Budget: 2000 * budget.Unit}, quota.Limits{}, func(t *testing.T, g *teamGateway) {
		var clients sync.WaitGroup
		defer clients.Wait()
		startHuge := func() {
			clients.Go(func() { job{maxTokens: 1 << 40, takes: time.Hour}.send(g, g.alice) })
			synctest.Wait()
		}
		expect := func(status int, reason string, wait time.Duration, headers ...string) {
			t.Helper()
			began := time.Now()
			expectResponse(t, job{}.send(g, g.bob, headers...), status, "Rhumb-Reason", reason, "X-Should-Retry", "")
			if got := time.Since(began); got.Round(time.Second) != wait {
				t.Errorf("waited for %v, want %v", got, wait)
			}
		}
		startHuge()
		expect(200, "", 0)
		startHuge()
		expect(429, "limit-reserved", 2*time.Second, "Rhumb-Max-Wait", "2")
		expect(429, "limit-reserved", 10*time.Minute)
		time.AfterFunc(time.Second, func() { g.edit(func(p *gateway.Policy) { p.Book.Teams["research"] = budget.Team{} }) })
		expect(200, "", time.Second)
	})
}

func TestRefusalByOneAccountCountsInNoOther(t *testing.T) {
	withTeam(t, quota.Limits{RequestsPerMinute: 2}, quota.Limits{RequestsPerMinute: 1}, func(t *testing.T, g *teamGateway) {
		expectResponse(t, job{}.send(g, g.alice), 200, "X-Ratelimit-Limit-Requests", "1")
		expectText(t, job{}.send(g, g.alice), "this API key has reached")
		expectResponse(t, job{}.send(g, g.bob), 200, "X-Ratelimit-Limit-Requests", "2")
		<-time.After(time.Minute)
		job{}.send(g, g.bob)
		job{takes: 30 * time.Second}.send(g, g.bob)
		expectText(t, job{}.send(g, g.alice), "the team research has reached its limit of 2 requests per minute; retry in 30s")
		<-time.After(30 * time.Second)
		expectResponse(t, job{}.send(g, g.alice), 200)
	})
}

func TestWhichPriceApplies(t *testing.T) {
	withTeam(t, quota.Limits{Budget: 100 * cent}, quota.Limits{}, func(t *testing.T, g *teamGateway) {
		route := func(name, model, fallback core.ModelName) names.Route {
			return names.Route{Name: name, Targets: []names.Target{{Model: model, Weight: 1}}, Fallback: fallback}
		}
		g.edit(func(p *gateway.Policy) {
			p.Routes = []names.Route{route("falls-back", "down", "llama"), route("to-unpriced", "down", "new"), route("alias", "new", "")}
			for model, cents := range map[core.ModelName]usage.Money{"down": 5, "alias": 7, "free": 0} {
				p.Book.Prices[budget.Item{Model: model}] = budget.Price{Output: 1e6 * cents * cent}
			}
		})
		for model, cents := range map[string]usage.Money{
			"llama": 1, "tuned": 1, "falls-back": 1, "to-unpriced": 5, "alias": 7, "free": 0,
			"llama:latest": 1, "llama:alias": 7,
		} {
			expectResponse(t, job{model: model, tokens: usage.Tokens{Output: 1}}.send(g, g.bob), 200)
			if g.lastRecord().Cost != cents*cent || g.lastRecord().Team != "research" {
				t.Errorf("%s: got %+v, want %d cents", model, g.lastRecord(), cents)
			}
		}
		g.expectSpent(23 * cent)
		expectResponse(t, job{model: "new"}.send(g, g.bob), 403, "Rhumb-Reason", "no-price")
		g.edit(func(p *gateway.Policy) {
			p.Book.Teams["research"] = budget.Team{Limits: quota.Limits{TokensPerMonth: 11}}
		})
		expectResponse(t, job{model: "new"}.send(g, g.bob), 200)
		g.edit(func(p *gateway.Policy) { clear(p.Book.Teams) })
		expectResponse(t, job{}.send(g, g.bob), 403, "Rhumb-Reason", "unknown-team")
	})
}

func TestTinyRequestsAddUpInABudget(t *testing.T) {
	withTeam(t, quota.Limits{Budget: 1250}, quota.Limits{}, func(t *testing.T, g *teamGateway) {
		g.edit(func(p *gateway.Policy) { p.Book.Prices[budget.Item{Model: "llama"}] = budget.Price{Output: 2_500_000} })
		for range 500 { // of 2.5 billionths each, and so far apart that idle counters are swept
			expectResponse(t, generates(1).send(g, g.bob), 200)
			for range 3 {
				<-time.After(2 * time.Minute)
				g.TeamLimits(usage.Filter{})
			}
		}
		g.expectSpent(1250)
		expectResponse(t, generates(1).send(g, g.bob), 429)
	})
}

func TestWaivedRequestLeavesTheBudget(t *testing.T) {
	withTeam(t, quota.Limits{Budget: 10 * cent}, quota.Limits{}, func(t *testing.T, g *teamGateway) {
		generates(10).send(g, g.bob, resumeoffer.Header, resumeoffer.Ask)
		expectResponse(t, job{}.send(g, g.bob, "Rhumb-Max-Wait", "1"), 429, "Rhumb-Reason", "limit-reserved")
		g.Close()
		if g.lastRecord().Reason != "moved" || g.lastRecord().Cost != 0 {
			t.Errorf("got %+v", g.lastRecord())
		}
		expectResponse(t, generates(1).send(g, g.bob), 200)
		g.expectSpent(cent)
	})
}

func TestPricesCostAKeyWithoutLimitsNoAllocation(t *testing.T) {
	if virtualtime.Raced {
		t.Skip("pools lose items at random under the race detector")
	}
	keys, tokens := ring(t, keyring.Key{ID: "alice"})
	allocations := func(book budget.Book) float64 {
		g := gateway.New(gateway.Options{Forward: newJobPods(), Policy: gateway.Policy{Keys: keys, Book: book}})
		least := math.Inf(1)
		for range 100 { // the count varies by one between requests
			least = min(least, testing.AllocsPerRun(1, func() { job{tokens: usage.Tokens{Output: 1}}.send(g, tokens[0]) }))
		}
		return least
	}
	priced := budget.Book{Prices: map[budget.Item]budget.Price{{Model: "llama"}: {Output: cent}}}
	if with, without := allocations(priced), allocations(budget.Book{}); with > without {
		t.Errorf("a request takes %v allocations with a price, and %v without", with, without)
	}
}
