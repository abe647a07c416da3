// Package admit holds every request that waits in a gateway, within one bound on memory. Each model's queue has a section for
// each [core.Resource], so that a request never delays those that wait for something else. A section is bounded in
// length and waiting time.
//
// Higher priority classes are served first. Within a class, a free slot goes to the team that holds the fewest slots,
// within that team to the API key that holds the fewest, and within that key to the user that holds the fewest (see
// [Queues.Count]). A key without a team counts as a team. Each user's requests are served in order of arrival, unless
// [Options.NewestFirst] applies. A rejected request gets a retry delay that is based on how fast the queue drains.
//
// The caller supplies a [Try], a function that tries to claim a slot for one request, and signals when a slot may be free.
// [Queues] makes all decisions; [Admission] adds the clock, the lock and blocking.
//
// # Terms
//
//   - A ticket is a queued request. A class is a priority: high, normal or low.
//   - A share is the account of a class, team, key or user for one model. Shares form a tree, and a share's children are
//     its members. A party is a member of a class: a team, or a key without a team.
//   - A slot is a pod's capacity to run one request. A place is a slot that one of a share's requests holds. It counts as
//     less than a whole place if the share's requests spend part of their time only waiting inside the pod.
//   - A share's debt is the time for which it has held more than an even part of the places; a negative debt is credit.
//     Among members that hold equally many places, the one with the lowest debt gets the next. A member with much credit
//     counts as holding one place fewer.
//   - A lane holds one user's tickets in one class, in the order in which they are served. A ticket's rank decides that
//     order.
//   - A scan is one walk through a queue, which calls the Try of one ticket after another.
//   - A request's needs are its constraints on the pod or region. Requests with equal needs are of one kind.
//   - A request's last resort is a hosted provider, which can take the request while no slot is free.
//   - A queue overflows when it is so long or slow that its requests should spill over to another region.
//   - A peer is another gateway of the same region. A holder is a team or key as the peers know it, and a holding is the
//     number of places that a holder has at one gateway.
//
// # Reading order
//
//  1. options.go, queues.go and admit.go: the API, and when a request is queued or rejected.
//  2. queue.go, ticket.go and scan.go: one model's queue, and the search for the next request to try.
//  3. share.go: how teams, keys and users share a model. classes.go builds the tree of shares and picks the ticket to evict
//     from a full queue. count.go counts each share's requests, and work.go discounts the time that they wait inside a pod.
//  4. peers.go: how teams and keys share a model across the gateways of a region.
//  5. lane.go and order.go: the order of one user's requests.
//  6. timeouts.go: a queued request lets others pass because its client is about to leave.
//  7. hold.go: a request passes up a free slot to wait for a full pod that has its prompt cached.
//  8. backlog.go and drainrate.go: the expected wait, and when a queue overflows.
//  9. limits.go: requests that wait for a key's or team's limit. memory.go: the bound on memory.
//  10. rejections.go, low.go and metrics.go: counts for the region's status, and metrics.
package admit

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
)

// Admission blocks requests in per-model queues ([Queues]). It is safe for concurrent use.
type Admission struct {
	opts    Options
	metrics *metrics

	mu     sync.Mutex
	queues *Queues // guarded by mu
}

// New returns an Admission with empty queues.
func New(o Options) *Admission {
	if o.Now == nil {
		o.Now = time.Now
	}
	a := &Admission{opts: o, queues: NewQueues(o), metrics: newMetrics(o.Registry)}
	if o.Registry != nil {
		o.Registry.MustRegister(queueGauges{a})
	}
	sweeper := metricseries.SweeperOf(o.Registry)
	sweeper.Track(a.metrics.ends, a.metrics.waited)
	sweeper.OnEnd(a.forget)
	return a
}

// Queues returns the queues without their lock and clock, for a simulation that has one goroutine and cannot block.
func (a *Admission) Queues() *Queues { return a.queues }

// forget frees the empty queues of removed models.
func (a *Admission) forget(ended metricseries.Ended) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, byModel := range a.queues.sections {
		maps.DeleteFunc(byModel, func(m core.ModelName, l *queue) bool { return ended.Model(m) && l.length == 0 })
	}
	for model := range a.queues.shares {
		a.queues.forgetShares(model)
	}
}

// SetLimits replaces the options Bound, Memory, MaxWait, LongestWait, StalledWait and Waits with their values in o, and
// returns all the options that then apply. Requests that are already queued keep their deadlines.
func (a *Admission) SetLimits(o Options) Options {
	a.mu.Lock()
	defer a.mu.Unlock()
	to := &a.queues.opts
	to.Bound, to.Memory = o.Bound, o.Memory
	to.MaxWait, to.LongestWait, to.StalledWait, to.Waits = o.MaxWait, o.LongestWait, o.StalledWait, o.Waits
	return *to
}

// Enter claims a slot for req by calling try, and waits in the model's queue if necessary. since is when the request
// arrived at the gateway. If the request is not admitted, Enter returns a [*RefusedError], [ErrLimited] or the cause
// of ctx.
func (a *Admission) Enter(ctx context.Context, req Entry, since time.Time, try Try) error {
	now := a.opts.Now()
	t, done, err := a.offer(now, &req, since, try)
	if t == nil {
		if isDeclined := isSpilledIn(&req.Request) && err != nil; !isDeclined { // no refusal: the sending region serves it
			a.metrics.countResult(req.Model, err)
		}
		return err
	}
	err = a.await(ctx, t, done)
	a.metrics.countResult(req.Model, err)
	a.metrics.waited.WithLabelValues(string(req.Model)).Observe(a.opts.Now().Sub(now).Seconds())
	return err
}

// await blocks until the ticket t is admitted, evicted, timed out or canceled, and returns the result. done is the channel
// that offer returned for t.
func (a *Admission) await(ctx context.Context, t *Ticket, done <-chan error) error {
	for left := a.timeLeft(t); left > 0; left = a.timeLeft(t) {
		select {
		case err := <-done:
			return err
		case <-ctx.Done():
			if a.withdraw(t) != nil {
				return context.Cause(ctx)
			}
			return nil
		case <-time.After(left):
			if t.patience == nil {
				return a.withdraw(t)
			}
		}
	}
	return a.withdraw(t)
}

// timeLeft returns how much longer t may wait in the queue. It first postpones t's deadline if the request has a
// [Patience], which allows a longer wait while the request's pods are working.
func (a *Admission) timeLeft(t *Ticket) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.opts.Now()
	t.Extend(now)
	return t.Due().Sub(now)
}

// offer calls [Queues.Offer] under the lock. If the request must wait, offer returns its ticket and the channel that will
// receive the result of the wait. Otherwise the ticket is nil, and the error is the result.
func (a *Admission) offer(now time.Time, req *Entry, since time.Time, try Try) (*Ticket, <-chan error, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	t, err := a.queues.offer(now, req, since, try, nil)
	if t == nil {
		return nil, nil, err
	}
	// Most requests never wait, so the channel is made only now. That is safe, because Queues.offer never ends the wait of
	// the ticket that it returns.
	done := make(chan error, 1)
	t.end = func(_ time.Time, err error) { done <- err }
	if t.Polls() {
		a.poll(req.Model, req.Awaits)
	}
	return t, done, nil
}

// withdraw removes t from its queue as timed out, and returns the resulting error. If t's wait has already ended, withdraw
// returns the result of that wait.
func (a *Admission) withdraw(t *Ticket) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.queues.Withdraw(a.opts.Now(), t, Late)
}

// Free signals that a slot for the model may have become free, and admits the queued requests that can claim one.
func (a *Admission) Free(m core.ModelName) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.queues.Free(a.opts.Now(), m)
}

// poll scans the model's queue periodically until the queue is empty, to find slots that become free without a call to Free.
func (a *Admission) poll(m core.ModelName, r core.Resource) {
	time.AfterFunc(a.opts.PollEvery(r), func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.queues.Poll(a.opts.Now(), m, r) {
			a.poll(m, r)
		}
	})
}

// Waiting returns the number of requests per model that wait for a slot.
func (a *Admission) Waiting() map[core.ModelName]int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.queues.Waiting()
}

// WaitingFor returns the number of requests that wait for a slot of one model.
func (a *Admission) WaitingFor(m core.ModelName) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	if l := a.queues.byModel[m]; l != nil {
		return l.length
	}
	return 0
}

// Refused returns the number of requests per model that were recently rejected without waiting.
// See [Queues.Refused].
func (a *Admission) Refused() map[core.ModelName]int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.queues.Refused(a.opts.Now())
}

// isSpilledIn reports whether another region has sent req here, either as overflow or because that region cannot serve it.
func isSpilledIn(req *core.Request) bool { return req.From != "" }
