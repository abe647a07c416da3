package proxy

import (
	"cmp"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

// This file has both ends of a request that waits in another region's queue; see place/forward.go.

const (
	// queueingHeader asks a peer to queue the request, and gives its age. In a 103 response, it has one of the next three values.
	queueingHeader             = "Rhumb-Turn"
	stateWaiting, stateStarted = "waiting", "started"
	statePresumedWaiting       = "presumed-waiting" // inside a pod that does not say how many requests it runs
	maxWaitHeader              = "Rhumb-Max-Wait"
	// refusedByQueue is the value of NotStartedHeader if the queue has refused the request. That refusal is the client's.
	refusedByQueue = "queue"
)

// remoteWait is what an attempt knows of its wait in another region.
type remoteWait struct {
	limit  time.Duration // of the wait; zero if the request does not queue there
	state  atomic.Int32
	waited atomic.Int64 // nanoseconds until a pod started it, if the region has said so
}

// The values of remoteWait.state.
const (
	runningThere = iota
	waitingThere
	presumedWaiting
)

// setRemoteWaitLimit sets the longest that the request may wait, if the peer may queue it.
func (a *peerAttempt) setRemoteWaitLimit() {
	if lease, ok := a.place.Region.(*place.QueueLease); ok && lease.MayWait {
		limits := a.x.proxy.local.QueueLimits()
		a.remoteWait.limit = max(limits.WaitLimit(a.x.req.Request), limits.BusyWaitLimit(a.x.req.Request))
		if lease.IsFull {
			a.remoteWait.state.Store(waitingThere)
		}
		if x := a.x; x.recall != nil && x.req.Replayable && !x.route.NoReplay && !x.duplex() { // a pod may be starting it just then
			x.awaitRecall(func() bool { return a.remoteWait.state.Load() == waitingThere && !a.answered() })
		}
	}
}

// requestQueueing passes on the request's age, and what is left of any timeout for its wait.
func (a *peerAttempt) requestQueueing(h http.Header) {
	x := a.x
	if x.account.ReportsUnmet {
		h.Set(queueingHeader, unmetDemand)
	}
	if a.remoteWait.limit <= 0 {
		return
	}
	h.Set(queueingHeader, strconv.FormatInt(a.begun.Sub(x.begun).Milliseconds(), 10))
	if left := x.queued(a.begun).MaxWait; x.search.BusyWait == 0 || x.search.Expired(a.begun) {
		h.Set(maxWaitHeader, strconv.FormatFloat(cmp.Or(left, a.remoteWait.limit).Seconds(), 'f', 3, 64))
	}
}

// recordWaitState notes whether a pod of the region has started the request.
func (a *attempt) recordWaitState(state string) {
	switch state {
	case stateWaiting:
		a.remoteWait.state.Store(waitingThere)
	case statePresumedWaiting:
		a.remoteWait.state.Store(presumedWaiting)
	default:
		a.remoteWait.state.Store(runningThere)
		a.remoteWait.waited.Store(int64(a.x.proxy.opts.Now().Sub(a.begun)))
	}
}

// remoteQueueTime returns how long an attempt that has ended was queued in another region. That is all of its time if
// no pod there started it.
func (a *attempt) remoteQueueTime() time.Duration {
	if a.remoteWait.state.Load() != runningThere && !a.hasOutput() {
		return a.took
	}
	return time.Duration(a.remoteWait.waited.Load())
}

// queueRefusal returns the client's error for a request that a peer's queue has refused.
func (x *exchange) queueRefusal(h http.Header) errorResponse {
	seconds, _ := strconv.Atoi(h.Get("Retry-After")) // gRPC has none
	refused := &admit.RefusedError{RetryAfter: time.Duration(max(1, seconds)) * time.Second}
	for _, why := range [...]admit.Reason{admit.Full, admit.Late, admit.Crowded} {
		if why.String() == h.Get(ReasonHeader) {
			refused.Reason = why
		}
	}
	return queueError(refused, refused.Reason == 0, x.req.Model)
}

// awaitsRestart reports whether a request that takes no slot, and so does not queue, waits for the agent of the only
// region that can serve it. It goes on waiting until the new agent has found its pods.
func (x *exchange) awaitsRestart(now time.Time) bool {
	if peers := x.proxy.local.Places.Spill; peers != nil && !x.isSpilledIn() && peers.Expects(now, x.req) {
		x.outlastsRestart = true
	}
	return x.outlastsRestart
}

// forwardedWait is the state of a request that waits here for another region.
type forwardedWait struct {
	granted bool
	over    bool          // the queue has refused the request
	age     time.Duration // at its arrival
}

// allowQueueing lets a request from another region queue, if that region asks for it.
func (x *exchange) allowQueueing() {
	if !x.isSpilledIn() {
		return
	}
	if age, err := strconv.ParseUint(x.in.Header.Get(queueingHeader), 10, 40); err == nil {
		x.forwardedWait = forwardedWait{granted: true, age: time.Duration(age) * time.Millisecond}
		x.search.GrantTurn(x.begun, x.forwardedWait.age)
		x.reportWaitState(stateWaiting)
	}
}

// reportWaitState tells the request's region whether a pod has it, so that a client that leaves is billed only for work.
func (x *exchange) reportWaitState(state string) {
	if x.forwardedWait.granted && x.mayInformOrigin() {
		x.relay1xx(http.StatusEarlyHints, http.Header{queueingHeader: {state}})
	}
}

// busyWait returns how long the request may wait here while its pods are working, or zero if it has a timeout.
func (x *exchange) busyWait() time.Duration {
	limit := x.proxy.local.QueueLimits().BusyWaitLimit(x.req.Request)
	if hasRun := x.duplex() || x.req.Fingerprint != (core.Fingerprint{}); hasRun {
		return limit
	}
	return max(0, limit-x.forwardedWait.age-x.quotaWait)
}
