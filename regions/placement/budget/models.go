package budget

import (
	"maps"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// Models holds a [Budget] per known model. The zero value is ready, and it is safe for
// concurrent use.
type Models struct {
	mu      sync.Mutex
	byModel map[regions.ModelName]*model // guarded by mu
	pruned  time.Time                    // guarded by mu
}

// pruneEvery is the shortest time for which an unused budget is kept. Its windows have long been empty by then.
const pruneEvery = 6 * Span

// model holds one model's budget and its number of requests in flight.
type model struct {
	budget  Budget
	senders senders
	running int
	idle    bool // no request has run since the last pruning
}

// Begin registers a request. It must precede any other call for the model.
func (ms *Models) Begin(now time.Time, m regions.ModelName) { ms.begin(now, m, sender.Agent) }

func (ms *Models) begin(now time.Time, m regions.ModelName, from sender.ID) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	of := ms.modelLocked(now, m)
	of.running++
	of.idle = false
	of.budget.Request(now)
	of.senders.recent.Add(now, from)
}

// modelLocked returns a model's budget, creating it if needed.
func (ms *Models) modelLocked(now time.Time, m regions.ModelName) *model {
	if of := ms.byModel[m]; of != nil {
		return of
	}
	if ms.byModel == nil {
		ms.byModel = map[regions.ModelName]*model{}
	}
	ms.pruneLocked(now)
	ms.byModel[m] = &model{}
	return ms.byModel[m]
}

// pruneLocked frees unused budgets, so that those of removed models do not add up.
func (ms *Models) pruneLocked(now time.Time) {
	if now.Sub(ms.pruned) < pruneEvery {
		return
	}
	ms.pruned = now
	maps.DeleteFunc(ms.byModel, func(_ regions.ModelName, of *model) bool { return of.idle })
	for _, of := range ms.byModel {
		of.idle = of.running == 0
	}
}

// End unregisters a request.
func (ms *Models) End(m regions.ModelName) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	ms.byModel[m].running--
}

// Death reserves a retry after a lost pod. It calls [Budget.Death] with the
// model's number of requests in flight.
func (ms *Models) Death(now time.Time, m regions.ModelName) bool {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	of := ms.modelLocked(now, m)
	return of.budget.Death(now, of.running)
}

// Doubt reserves a retry after an error that the request may have caused; see
// [Budget.Doubt].
func (ms *Models) Doubt(now time.Time, m regions.ModelName) bool {
	return ms.doubt(now, m, sender.Agent)
}

func (ms *Models) doubt(now time.Time, m regions.ModelName, from sender.ID) bool {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	of := ms.modelLocked(now, m)
	left := of.budget.doubtLimit(now) - of.budget.doubts.sum(now)
	return of.senders.take(now, from, left) && of.budget.Doubt(now)
}

// Right refunds a reserved retry that succeeded; see [Budget.Right].
func (ms *Models) Right(now time.Time, m regions.ModelName) { ms.right(now, m, sender.Agent) }

func (ms *Models) right(now time.Time, m regions.ModelName, from sender.ID) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	of := ms.modelLocked(now, m)
	of.budget.Right(now)
	of.senders.refund(now, from)
}

// Error reserves a retry after a pod error; see [Budget.Error].
func (ms *Models) Error(now time.Time, m regions.ModelName) bool {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	return ms.modelLocked(now, m).budget.Error(now)
}
