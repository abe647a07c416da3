package accounts

import (
	"context"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// maxWaiting bounds the requests that wait for one account.
	maxWaiting = 4096
	// retryEvery is how often the first of them tries again. It polls, because reservations also end at other agents,
	// and limits and months change.
	retryEvery = 20 * time.Millisecond
)

// Queues holds the requests whose daily or monthly limit is [quota.Reserved]. The zero value is ready to use, and it is safe for
// concurrent use.
type Queues struct {
	mu        sync.Mutex
	byAccount map[string]*queue
}

type queue struct {
	first   chan struct{} // full while a request is at the front
	waiting int
}

// Wait calls retry, once the account's earlier requests have left, until it returns true or ctx ends. It returns at once if
// too many requests wait.
func (q *Queues) Wait(ctx context.Context, a Account, retry func() (decided bool)) {
	first, waiting := q.add(a.id(), 1)
	defer q.add(a.id(), -1)
	if waiting > maxWaiting {
		return
	}
	select {
	case first <- struct{}{}:
		defer func() { <-first }()
	case <-ctx.Done():
		return
	}
	for ctx.Err() == nil && !retry() {
		wakeup.Sleep(ctx, retryEvery)
	}
}

// add changes the length of an account's queue by n.
func (q *Queues) add(id string, n int) (first chan struct{}, waiting int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.byAccount == nil {
		q.byAccount = map[string]*queue{}
	}
	line := q.byAccount[id]
	if line == nil {
		line = &queue{first: make(chan struct{}, 1)}
		q.byAccount[id] = line
	}
	line.waiting += n
	if line.waiting == 0 {
		delete(q.byAccount, id)
	}
	return line.first, line.waiting
}
