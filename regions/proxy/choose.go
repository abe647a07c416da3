package proxy

import (
	"errors"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// choose claims a local pod or else a peer region, queueing if necessary.
func (x *exchange) choose() (place.Place, error) {
	x.recall.watch(nil)
	switch to := x.claimed; {
	case !to.None():
		x.claimed = place.Place{}
		return to, nil
	case x.fleet != nil:
		return x.chooseRegion(true)
	case x.copyOf != nil:
		return x.awaitSpare()
	}
	if x.req.LastResort != nil && x.beat.sentHead() {
		x.req.LastResort = nil // only the fleet may continue what it has begun
	}
	for {
		if err := x.awaitQuota(); err != nil {
			return place.Place{}, err
		}
		if to, err := x.awaitPlace(); !errors.Is(err, admit.ErrLimited) {
			return to, err
		}
	}
}

// awaitPlace is choose for a request that has its reservation. It fails with [admit.ErrLimited] if the request has given that
// up in the queue, and could not get it back.
func (x *exchange) awaitPlace() (place.Place, error) {
	now := x.proxy.opts.Now()
	x.search.Begin(now)
	x.req.BodyBytes = int(max(0, x.body.Length()))
	if x.req.NoSlot {
		if x.try(now, admit.QueueState{}) == admit.Done || !x.awaitsRestart(now) {
			return x.found()
		}
	}
	arrived := now
	x.awaitRecall(func() bool { return true })
	if x.search.Announce(now) {
		defer func() { x.search.Conclude(x.proxy.opts.Now()) }()
		if settled, err := x.awaitRoom(now); settled {
			return x.leaveQueue(arrived, err)
		}
		now = x.proxy.opts.Now()
	}
	queued := x.queued(now)
	if x.search.SkipsQueue() && x.try(now, admit.QueueState{}) == admit.Done {
		return x.found()
	}
	return x.leaveQueue(arrived, x.proxy.local.Queue.Enter(x.ctx, queued, x.begun.Add(-x.forwardedWait.age), x.try))
}

// leaveQueue returns the result of a wait that has ended with err.
func (x *exchange) leaveQueue(arrived time.Time, err error) (place.Place, error) {
	x.account.Queue += usage.Duration(x.proxy.opts.Now().Sub(arrived))
	switch refused, isRefusal := errors.AsType[*admit.RefusedError](err); {
	case err == nil:
		return x.found()
	case errors.Is(err, admit.ErrLimited):
		return place.Place{}, err
	case isRefusal && x.isWithdrawn(x.proxy.opts.Now()): // a fallback or provider must not get it either
		return place.Place{}, x.withdrawnError()
	case isRefusal && x.isSpilledIn() && !x.forwardedWait.granted:
		return place.Place{}, refusedError(pool.Full, x.req.Model)
	case isRefusal:
		x.forwardedWait.over = x.forwardedWait.granted
		return place.Place{}, x.blameLinks(queueError(refused, x.search.Podless(), x.req.Model))
	default:
		return place.Place{}, x.cause()
	}
}

// queued returns the request as the queue sees it. Its copies of the request stay out of the frame of choose, which is
// on the deepest path of a request: a little more there doubles the stack of every stream.
func (x *exchange) queued(now time.Time) admit.Entry {
	x.search.BusyWait = x.busyWait()
	queued := x.search.Queued(now, x.proxy.local.QueueLimits().WaitLimit(x.req.Request))
	queued.Memory = x.memory()
	queued.Quota = x.quota()
	queued.Timeout = x.clientTimeout()
	return queued
}

// try attempts to claim a destination for a queued request. It implements
// [admit.Try].
func (x *exchange) try(now time.Time, queue admit.QueueState) admit.TryResult {
	if x.returnsToOrigin() || x.isWithdrawn(now) {
		return admit.Done
	}
	x.refreshAdapterPods()
	verdict := x.search.Try(now, queue)
	if x.search.Known() {
		x.markKnown()
	}
	if verdict == admit.Pass && x.lacksLink(now) {
		return admit.Done
	}
	return verdict
}

// returnsToOrigin reports whether the region of origin keeps a forwarded request while this agent restarts.
func (x *exchange) returnsToOrigin() bool {
	return x.forwardedWait.granted && x.proxy.dismissed.Err() != nil && !x.duplex() && !x.produced
}

// isWithdrawn reports whether the request must not start, because its key has been withdrawn while it waited. A response
// that has begun may finish.
func (x *exchange) isWithdrawn(now time.Time) bool {
	if permit := x.account.Permit; permit != nil && !x.produced && permit.IsWithdrawn(now) {
		x.withdrawn = true
	}
	return x.withdrawn
}

// withdrawnError leaves the decision on a spilled request to its own region, which knows the client's token.
func (x *exchange) withdrawnError() errorResponse {
	if x.isSpilledIn() {
		return refusedError(pool.NoPod, x.req.Model)
	}
	const text = "the API key was revoked, rotated or disabled, or it expired, while the request waited"
	return errorResponse{status: http.StatusUnauthorized, reason: "key-withdrawn", text: text, client: true, notStarted: true}
}

// found returns the search's destination, or an error if it has none.
func (x *exchange) found() (place.Place, error) {
	if x.withdrawn {
		return place.Place{}, x.withdrawnError()
	}
	to, refusal := x.search.Found()
	switch {
	case x.recall.watch(nil) && !to.None():
		to.Done(x.proxy.opts.Now(), core.Outcome{End: core.EndClientGone})
		return place.Place{}, errClientGone
	case refusal == pool.NoPort:
		return to, noPortError(&x.req.Request)
	case refusal == pool.UnknownModel && x.proxy.opts.Loading(): // SDKs do not retry a 404
		return to, refusedError(pool.NoPod, x.req.Model)
	case to.None():
		return to, x.blameLinks(refusedError(refusal, x.req.Model))
	}
	x.countSpill(to)
	return to, nil
}

// hasLocalPods reports whether a pod here could serve the request now, whatever its last search has found.
func (x *exchange) hasLocalPods() bool {
	fresh := x.search.Fork(&x.req)
	return !fresh.Podless()
}

// countSpill counts a request that is sent to another region.
func (x *exchange) countSpill(to place.Place) {
	if to.Region != nil && !x.account.ReportsUnmet {
		x.proxy.metrics.spilled.WithLabelValues(string(x.req.Model), "out").Inc()
	}
}

// markKnown records that the model exists, which makes it safe as a metric label and budget key.
func (x *exchange) markKnown() {
	if x.known {
		return
	}
	x.known = true
	x.policy.Tries.Begin(x.begun, &x.req.Request)
	if x.isSpilledIn() {
		x.proxy.metrics.spilled.WithLabelValues(string(x.req.Model), "in").Inc()
	}
}

// refreshAdapterPods lets a queued request use the pods that get its adapter while it waits, unless it needs state that
// one pod holds.
func (x *exchange) refreshAdapterPods() {
	if x.req.Adapter == "" || x.req.State.ID != "" {
		return
	}
	if pods := x.proxy.opts.AdapterPods(x.req.Adapter); pods != nil {
		x.req.Pods = pods
	}
}
