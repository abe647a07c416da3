package agent

import (
	"context"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// newPriceKeeper returns the keeper of the agent's totals. In a fleet, the directors adjust the budgets.
func (a *Agent) newPriceKeeper() *totals.Repricer {
	k := &totals.Repricer{Totals: a.records.totals, Book: a.knownBook, Now: a.opts.Now}
	if a.opts.Standalone {
		k.Days = a.counts.Ledger
		k.Months = a.counts.Months
	}
	return k
}

// knownBook implements [totals.Repricer.Book].
func (a *Agent) knownBook() *budget.Book {
	if a.gossip != nil && a.gossip.ChangesMissing() != nil {
		return nil
	}
	return &a.access.Load().policy.Book
}

// watchBilling reports missing keys, missing prices, spent budgets and ignored cache salts until ctx is canceled. With many keys it does so less often.
func (a *Agent) watchBilling(ctx context.Context) error {
	const restFactor = 500
	var took time.Duration
	for wakeup.Rest(ctx, min(max(time.Second, restFactor*took), 30*time.Second)) {
		began := time.Now()
		a.gateway.ReportBillingProblems()
		diagnostics.NoKeys(a.log, a.access.Load().refusesAll(a.opts.Now()))
		diagnostics.IgnoredSalts(a.log, a.pool.PodsIgnoringSalt(a.opts.Now()))
		took = time.Since(began)
	}
	return nil
}
