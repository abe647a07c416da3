// Package admit queues requests while no slot is free. Each model has one queue, bounded in
// length, memory and waiting time. Higher priority classes are served first. Within a class, a free slot goes to
// the team that holds the fewest, within that team to the API key that does, and within that key to the user (see
// [Lines.Count]). A key without a team counts as a team. Each user's requests are served in order of arrival (see
// [Options.NewestFirst]).
// A rejected request gets a retry delay based on how fast the queue drains.
//
// The caller supplies a function that tries to claim a slot, and signals when one may be free.
// [Lines] makes all decisions; [Admission] adds the clock, the lock and blocking.
package admit

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
	"github.com/rhumb-lb/rhumb/regions"
)

// Admission blocks requests in per-model queues ([Lines]). It is safe for concurrent use.
type Admission struct {
	opts    Options
	metrics *metrics

	mu    sync.Mutex
	lines *Lines // guarded by mu
}

// New returns an Admission with empty queues.
func New(o Options) *Admission {
	if o.Now == nil {
		o.Now = time.Now
	}
	a := &Admission{opts: o, lines: NewLines(o), metrics: newMetrics(o.Registry)}
	sweeper := metricseries.SweeperOf(o.Registry)
	sweeper.Track(a.metrics.ends, a.metrics.waited)
	sweeper.OnEnd(a.forget)
	return a
}

// forget frees the empty queues of removed models.
func (a *Admission) forget(ended metricseries.Ended) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.lines.byModel, func(m regions.ModelName, l *queue) bool { return ended.Model(m) && l.length == 0 })
	for model := range a.lines.shares {
		a.lines.forgetShares(model)
	}
}

// SetLimits replaces Bound, Memory, MaxWait, LongestWait, StalledWait and Waits by those of o, and returns the options
// that then apply. Queued requests keep their deadlines.
func (a *Admission) SetLimits(o Options) Options {
	a.mu.Lock()
	defer a.mu.Unlock()
	to := &a.lines.opts
	to.Bound, to.Memory = o.Bound, o.Memory
	to.MaxWait, to.LongestWait, to.StalledWait, to.Waits = o.MaxWait, o.LongestWait, o.StalledWait, o.Waits
	return *to
}

// Enter claims a slot for a request that arrived at since, waiting if necessary. It returns a
// [*RefusedError] or the cause of ctx if the request is not admitted.
func (a *Admission) Enter(ctx context.Context, req regions.Request, since time.Time, try Try) error {
	now := a.opts.Now()
	t, done, err := a.offer(now, &req, since, try)
	if t == nil {
		if isDeclined := isSpilledIn(&req) && err != nil; !isDeclined { // its own region still serves it
			a.metrics.countResult(req.Model, err)
		}
		return err
	}
	err = a.await(ctx, t, done)
	a.metrics.countResult(req.Model, err)
	a.metrics.waited.WithLabelValues(string(req.Model)).Observe(a.opts.Now().Sub(now).Seconds())
	return err
}

// await blocks until a ticket's wait has ended, and returns the result.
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

// timeLeft returns the time until a ticket's deadline, after extending that if possible.
func (a *Admission) timeLeft(t *Ticket) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.opts.Now()
	t.Extend(now)
	return t.Due().Sub(now)
}

// offer returns a request's ticket, if it must wait, and the channel that then receives the result.
func (a *Admission) offer(now time.Time, req *regions.Request, since time.Time, try Try) (*Ticket, <-chan error, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	t, err := a.lines.offer(now, req, since, try, nil)
	if t == nil {
		return nil, nil, err
	}
	// Most requests never wait, so the channel is made only now. Offer does not end the ticket that it returns.
	done := make(chan error, 1)
	t.end = func(_ time.Time, err error) { done <- err }
	if t.Polls() {
		a.poll(req.Model)
	}
	return t, done, nil
}

// withdraw removes a request from its queue. If the wait has already ended, it returns that
// result.
func (a *Admission) withdraw(t *Ticket) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lines.Withdraw(a.opts.Now(), t, Late)
}

// Free signals that a slot for the model may have become free.
func (a *Admission) Free(m regions.ModelName) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lines.Free(a.opts.Now(), m)
}

// poll retries the model's queue periodically until it is empty.
func (a *Admission) poll(m regions.ModelName) {
	time.AfterFunc(a.opts.Poll, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.lines.Poll(a.opts.Now(), m) {
			a.poll(m)
		}
	})
}

// Waiting returns the number of queued requests per model.
func (a *Admission) Waiting() map[regions.ModelName]int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lines.Waiting()
}

// WaitingFor returns the number of queued requests for one model.
func (a *Admission) WaitingFor(m regions.ModelName) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	if l := a.lines.byModel[m]; l != nil {
		return l.length
	}
	return 0
}

// Refused returns the number of requests per model that were recently rejected without waiting.
// See [Lines.Refused].
func (a *Admission) Refused() map[regions.ModelName]int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lines.Refused(a.opts.Now())
}

// isSpilledIn reports whether another region has sent the request here, as overflow or by forwarding.
func isSpilledIn(req *regions.Request) bool { return req.From != "" }
