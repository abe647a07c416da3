package proxy

import (
	"context"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

// quota returns what the request must reserve to leave the queue, or nil. Once it has output, or is a gRPC stream that has
// had a pod, it keeps its reservation.
func (x *exchange) quota() core.Quota {
	if x.produced || x.duplex() && x.current != nil {
		return nil
	}
	return x.account.Quota
}

// awaitQuota returns nil once the request has its reservation, if it needs one.
func (x *exchange) awaitQuota() error {
	quota := x.quota()
	if quota == nil {
		return nil
	}
	switch now := x.proxy.opts.Now(); quota.Reserve(now) {
	case core.Reserved:
		return nil
	case core.LimitBusy:
		return x.queueForQuota(now, quota)
	default:
		return quotaError(quota)
	}
}

func (x *exchange) queueForQuota(now time.Time, quota core.Quota) error {
	x.search.Begin(now)
	if !x.proxy.local.Pool.HasModel(x.req.Model) && x.search.RefuseUnlessServedElsewhere(now) { // clients must not create queues
		_, err := x.found()
		return err
	}
	x.removeFromFairShare() // the wait does not count against its key's share of the slots
	defer x.addToFairShare()
	x.awaitRecall(func() bool { return true })
	entry := admit.NewEntry(&x.req)
	entry.Memory = x.memory()
	wait, alsoForSlot := x.proxy.quotaTimeout(x.req.Request, quota)
	isReserved := x.proxy.awaitQuota(x.ctx, entry, x.begun, wait-time.Duration(x.account.Queue-x.queuedBefore), quota, x.isWithdrawn)
	waited := x.proxy.opts.Now().Sub(now)
	x.account.Queue += usage.Duration(waited)
	x.quotaWait += waited
	if alsoForSlot {
		x.search.Queued(now, wait) // one timeout covers both waits
	} else {
		x.search.Ran(waited, false)
	}
	switch {
	case x.cause() != nil:
		return x.cause()
	case x.withdrawn:
		return x.withdrawnError()
	case !isReserved:
		return quotaError(quota)
	}
	return nil
}

// quotaTimeout returns how long a request may wait for a limit. Neither idle pods nor a fallback are a reason to end that
// wait sooner. alsoForSlot reports that the same timeout applies to the wait for a slot.
func (p *Proxy) quotaTimeout(req core.Request, quota core.Quota) (wait time.Duration, alsoForSlot bool) {
	limits := p.local.QueueLimits()
	forSlot := limits.WaitLimit(req)
	req.MaxWait = quota.MaxWait()
	wait = max(limits.WaitLimit(req), limits.BusyWaitLimit(req))
	return wait, wait == forSlot
}

// AwaitQuota queues a request that is not forwarded by itself, such as a later one on a gRPC stream, until it has its
// reservation. It reports false if the request must be refused.
func (p *Proxy) AwaitQuota(ctx context.Context, req core.Request, quota core.Quota) bool {
	wait, _ := p.quotaTimeout(req, quota)
	return p.awaitQuota(ctx, admit.Entry{Request: req}, p.opts.Now(), wait, quota, func(time.Time) bool { return false })
}

func (p *Proxy) awaitQuota(ctx context.Context, entry admit.Entry, since time.Time, wait time.Duration, quota core.Quota, givesUp func(time.Time) bool) bool {
	entry.Awaits, entry.MaxWait = core.ForLimit, max(wait, time.Nanosecond)
	result := core.LimitBusy
	err := p.local.Queue.Enter(ctx, entry, since, func(now time.Time, _ admit.QueueState) admit.TryResult {
		if givesUp(now) {
			return admit.Done
		}
		if result = quota.Reserve(now); result == core.LimitBusy {
			return admit.Pass
		}
		return admit.Done
	})
	return err == nil && result == core.Reserved
}

// FreeLimit signals to queued requests that one of a key and its team has ended its reservation.
func (p *Proxy) FreeLimit(team, key string) { p.local.Queue.FreeLimit(team, key) }

// quotaError refuses a request because of its own limits, which is no failure of the model.
func quotaError(quota core.Quota) errorResponse {
	f := errorResponse{status: http.StatusTooManyRequests, client: true}
	f.reason, f.text, f.retry = quota.Refuse()
	return f
}
