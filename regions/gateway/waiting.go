package gateway

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
)

// waitingCounts holds how many queued requests wait for a limit of each user, key and team.
type waitingCounts struct {
	total atomic.Int64

	mu        sync.Mutex
	byAccount map[budget.Account]int64
}

func (w *waitingCounts) add(a budget.Account, n int64) {
	w.total.Add(n)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byAccount == nil {
		w.byAccount = map[budget.Account]int64{}
	}
	if w.byAccount[a] += n; w.byAccount[a] == 0 {
		delete(w.byAccount, a)
	}
}

func (w *waitingCounts) all() map[budget.Account]int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.byAccount)
}

// waitFor counts the request as waiting for one account's limit, in place of any other.
func (q *reservation) waitFor(a budget.Account) {
	if a != q.waitsFor {
		q.gateway.waiting.add(a, 1)
		q.stopWaiting()
		q.waitsFor = a
	}
}

func (q *reservation) stopWaiting() {
	if q.waitsFor != (budget.Account{}) {
		q.gateway.waiting.add(q.waitsFor, -1)
		q.waitsFor = budget.Account{}
	}
}
