package retry

import (
	"maps"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// Budgets holds a [Budget] per known model. The zero value is ready, and it is safe for
// concurrent use.
type Budgets struct {
	mu      sync.Mutex
	byModel map[core.ModelName]*model // guarded by mu
	pruned  time.Time                 // guarded by mu
}

// pruneEvery is the shortest time for which an unused budget is kept. Its windows have long been empty by then.
const pruneEvery = 6 * budgetSpan

// model holds one model's budget and its number of requests in flight.
type model struct {
	budget  Budget
	senders senders
	running int
	idle    bool // no request has run since the last pruning
}

// begin registers a request. It must precede any other call for the model.
func (b *Budgets) begin(now time.Time, m core.ModelName, from sender.ID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	of := b.modelLocked(now, m)
	of.running++
	of.idle = false
	of.budget.Request(now)
	of.senders.recent.Add(now, from)
}

// modelLocked returns a model's budget, creating it if needed.
func (b *Budgets) modelLocked(now time.Time, m core.ModelName) *model {
	if of := b.byModel[m]; of != nil {
		return of
	}
	if b.byModel == nil {
		b.byModel = map[core.ModelName]*model{}
	}
	b.pruneLocked(now)
	b.byModel[m] = &model{}
	return b.byModel[m]
}

// pruneLocked frees unused budgets, so that those of removed models do not add up.
func (b *Budgets) pruneLocked(now time.Time) {
	if now.Sub(b.pruned) < pruneEvery {
		return
	}
	b.pruned = now
	maps.DeleteFunc(b.byModel, func(_ core.ModelName, of *model) bool { return of.idle })
	for _, of := range b.byModel {
		of.idle = of.running == 0
	}
}

// End unregisters a request.
func (b *Budgets) End(m core.ModelName) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.byModel[m].running--
}

// Death reserves a retry after a lost pod. It calls [Budget.Death] with the
// model's number of requests in flight.
func (b *Budgets) Death(now time.Time, m core.ModelName) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	of := b.modelLocked(now, m)
	return of.budget.Death(now, of.running)
}

// doubt reserves a retry after an error that the request may have caused; see [Budget.ReserveDoubtful].
func (b *Budgets) doubt(now time.Time, m core.ModelName, from sender.ID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	of := b.modelLocked(now, m)
	left := of.budget.doubtLimit(now) - of.budget.doubts.sum(now)
	return of.senders.take(now, from, left) && of.budget.ReserveDoubtful(now)
}

// refund returns such a retry if it succeeded; see [Budget.Refund].
func (b *Budgets) refund(now time.Time, m core.ModelName, from sender.ID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	of := b.modelLocked(now, m)
	of.budget.Refund(now)
	of.senders.refund(now, from)
}

// Error reserves a retry after a pod error; see [Budget.Error].
func (b *Budgets) Error(now time.Time, m core.ModelName) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.modelLocked(now, m).budget.Error(now)
}
