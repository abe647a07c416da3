package retry

import (
	"maps"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Futility remembers when a request last failed although it was retried, per known model and kind of failure. As long as retries
// succeed, the fault is in some destination and not in the requests, so retries are allowed even beyond the budgets. The zero
// value is ready, and it is safe for concurrent use.
type Futility struct {
	mu   sync.Mutex
	last map[futileRetry]time.Time
}

type futileRetry struct {
	model core.ModelName
	after Cause
	// confined means that the request may not use every region. Its failure says nothing about one that may.
	confined bool
}

// futilityKey identifies the request's retry after the given failure.
func (p *Policy) futilityKey(after Cause) futileRetry {
	req := p.Search.Query
	return futileRetry{p.Tries.Model, after, req.Residency != "" || len(req.AllowedRegions) > 0}
}

// record notes a request that has failed. It was not retried if retry.after is Final.
func (f *Futility) record(now time.Time, retry futileRetry) {
	if retry.after == Final {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.last == nil {
		f.last = map[futileRetry]time.Time{}
	}
	f.last[retry] = now
}

// none reports whether no request has failed after such a retry within the budgets' window.
func (f *Futility) none(now time.Time, retry futileRetry) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	last, ok := f.last[retry]
	return !ok || now.Sub(last) >= budgetSpan
}

// Forget frees the records of removed models.
func (f *Futility) Forget(isRemoved func(core.ModelName) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.last, func(retry futileRetry, _ time.Time) bool { return isRemoved(retry.model) })
}
