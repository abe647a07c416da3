package gateway_test

import (
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

var llamaItem = budget.Item{Model: "llama"}

// correctToday sets the price of llama's output from the start of the day.
func correctToday(book *budget.Book, perToken usage.Money) {
	price := budget.Price{Output: 1e6 * perToken}
	*book = book.Clone()
	book.Prices[llamaItem] = price
	budget.Correct(book, budget.CorrectionsOf(book).Next(llamaItem, price, time.Now(), time.Now()))
}

func TestCorrectionReachesBudgetsThroughPartitionAndRestarts(t *testing.T) {
	file := filepath.Join(t.TempDir(), "limits")
	virtualtime.Test(t, func(t *testing.T) {
		f := newMonthsFleet(t, 0, file)
		f.mu.Lock()
		defer f.mu.Unlock()
		store := totals.New("", time.Now)
		store.Begin("")
		f.record = func(r *usage.Record) {
			r.Pod = "p"
			store.Add(r)
		}
		f.policy.Book = budget.Book{
			Teams:  map[string]budget.Team{"research": {Limits: quota.Limits{Budget: 100 * budget.Unit}}},
			Prices: map[budget.Item]budget.Price{llamaItem: {Output: 1e6 * budget.Unit}},
		}
		f.startAll()
		serve := func(at *member, tokens int64) {
			expectResponse(t, generates(tokens).send(at.gateway, f.tokens[1]), 200)
		}
		expectEverywhere := func(want usage.Money) {
			t.Helper()
			for range 2 { // the director may lack counts at first
				totals.AdjustBudgets(store, f.director.counts.Months, time.Now)
				for range 30 {
					f.tick()
				}
			}
			for i, m := range f.agents {
				if got := usage.Money(m.gateway.TeamLimits(usage.Filter{Limit: 1})[0].Limits[0].Used); got != want && m != f.cutOff {
					t.Errorf("agent %d counts %v, want %v", i, got, want)
				}
			}
		}
		correct := func(perToken usage.Money) {
			correctToday(&f.policy.Book, perToken)
			store.SetTerms(budget.TermsOf(&f.policy.Book))
			for _, m := range f.agents {
				if m != f.cutOff {
					m.gateway.SetPolicy(f.policy)
				}
			}
		}
		f.cutOff = f.agents[0]
		serve(f.agents[1], 200)
		expectEverywhere(200 * budget.Unit)
		correct(cent)
		expectEverywhere(200 * cent)
		serve(f.agents[1], 10)
		serve(f.cutOff, 300)
		f.cutOff = nil
		expectEverywhere(510 * cent)
		f.save()
		f.startAll()
		expectEverywhere(510 * cent)
		correct(2 * cent)
		expectEverywhere(1020 * cent)
	})
}

func TestRunningRequestGetsACorrectedPrice(t *testing.T) {
	withTeam(t, quota.Limits{Budget: 100 * cent}, quota.Limits{}, func(t *testing.T, g *teamGateway) {
		j := generates(10)
		j.began = func() { g.edit(func(p *gateway.Policy) { correctToday(&p.Book, 3*cent) }) }
		j.send(g, g.bob)
		g.expectSpent(30 * cent)
	})
}

func TestBudgetDoesNotStopAFreeModel(t *testing.T) {
	withTeam(t, quota.Limits{Budget: 10 * cent}, quota.Limits{TokensPerMonth: 5}, func(t *testing.T, g *teamGateway) {
		g.edit(func(p *gateway.Policy) {
			p.Book.Prices[budget.Item{Model: "free"}] = budget.Price{}
			p.Book.Prices[budget.Item{Model: "down"}] = budget.Price{}
			for _, fallback := range []core.ModelName{"llama", "free", "unpriced"} {
				p.Routes = append(p.Routes, names.Route{Name: "or-" + fallback, Targets: []names.Target{{Model: "down", Weight: 1}}, Fallback: fallback})
			}
		})
		expectOnlyFree := func() {
			for model, status := range map[string]int{"free": 200, "or-free": 200, "or-llama": 503, "or-unpriced": 503, "llama": 429} {
				expectResponse(t, job{model: model}.send(g, g.bob), status)
			}
		}
		expectResponse(t, job{model: "or-llama"}.send(g, g.bob), 200)
		var running sync.WaitGroup
		running.Go(func() { job{tokens: usage.Tokens{Output: 10}, takes: time.Hour}.send(g, g.bob) })
		synctest.Wait()
		expectOnlyFree() // while the budget is reserved
		running.Wait()
		expectOnlyFree()
		expectResponse(t, job{model: "free", tokens: usage.Tokens{Output: 5}}.send(g, g.alice), 200)
		expectText(t, job{model: "free"}.send(g, g.alice), "monthly budget of 5 tokens")
		g.expectSpent(10 * cent)
	})
}
