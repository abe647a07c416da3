package gateway

import (
	"math"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

const (
	// unpricedMemory is how long a model counts as in use after a request.
	unpricedMemory = 24 * time.Hour
	// maxUnpriced bounds the uses that are remembered. It is far more than a warning can name.
	maxUnpriced = 4096
)

// modelUse holds all that decides a request's price.
type modelUse struct {
	model, asked core.ModelName
	provider     string
}

// unpricedUses remembers when models were last requested without a price.
type unpricedUses struct {
	mu   sync.Mutex
	last map[modelUse]time.Time
}

func (u *unpricedUses) note(now time.Time, use modelUse) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.last == nil {
		u.last = map[modelUse]time.Time{}
	}
	if _, isKnown := u.last[use]; isKnown || len(u.last) < maxUnpriced {
		u.last[use] = now
	}
}

// models returns those that are still in use and have no price, and forgets the others.
func (u *unpricedUses) models(now time.Time, isPriced func(modelUse) bool) (models []string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for use, last := range u.last {
		if now.Sub(last) > unpricedMemory || isPriced(use) {
			delete(u.last, use)
		} else {
			models = append(models, string(use.model))
		}
	}
	return models
}

// ReportBillingProblems updates the daemon's list of problems with the models in use that have no price, the budgets
// that are used up, and the limits that requests wait for. The first two need a price to be set.
func (g *Gateway) ReportBillingProblems() {
	var unpriced, spent []string
	if policy := g.policy.Load(); len(policy.book.Prices) > 0 {
		table := g.namesUnder(policy)
		unpriced = g.unpricedUses.models(g.opts.Now(), func(use modelUse) bool {
			_, isPriced := table.PriceOf(&policy.book, use.provider, use.model, use.asked)
			return isPriced || table.WasRemoved(use.model) // it then needs none
		})
		spent = budget.Spent(usage.Limits{Teams: g.TeamLimits(usage.Filter{Limit: math.MaxInt}), Keys: g.keyLimits("", nil, g.accounts.UsedThisMonth)})
	}
	diagnostics.Unpriced(g.log, unpriced)
	diagnostics.SpentBudgets(g.log, spent)
	var waiting []string
	for a := range g.waiting.all() {
		waiting = append(waiting, a.String()) // a user's name is its client's text, so its key stands for it
	}
	diagnostics.WaitingForLimits(g.log, waiting)
}
