package proxy

import (
	"cmp"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/remotequeue"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/admit"
	"github.com/rhumb-lb/rhumb/regions/internal/spilling"
)

// This file has both ends of a request that waits in another region's queue; see place/forward.go.

const (
	// turnHeader asks a peer to queue the request, and gives its age. In a 103 response, it has one of the next three values.
	turnHeader               = "Rhumb-Turn"
	turnWaiting, turnStarted = "waiting", "started"
	turnPresumed             = "presumed-waiting" // inside a pod that does not say how many requests it runs
	maxWaitHeader            = "Rhumb-Max-Wait"
	// turnOver is the value of NotStartedHeader if the queue has refused the request. That refusal is the client's.
	turnOver = "queue"
)

// peerTurn is what an attempt knows of its wait in another region.
type peerTurn struct {
	limit  time.Duration // of the wait; zero if the request does not queue there
	place  atomic.Int32
	waited atomic.Int64 // nanoseconds until a pod started it, if the region has said so
}

// The values of peerTurn.place.
const (
	runningThere = iota
	waitingThere
	presumedWaiting
)

// expectTurn sets the longest that the request may wait, if the peer may queue it.
func (a *peerAttempt) expectTurn() {
	if lease, ok := a.dest.Region.(*remotequeue.Lease); ok && lease.MayWait {
		limits := a.x.proxy.queueLimits.Load()
		a.turn.limit = max(limits.WaitLimit(a.x.req), limits.BusyWaitLimit(a.x.req))
		if lease.IsFull {
			a.turn.place.Store(waitingThere)
		}
	}
}

// askForTurn passes on the request's age, and what is left of any timeout for its wait.
func (a *peerAttempt) askForTurn(h http.Header) {
	if a.turn.limit <= 0 {
		return
	}
	x := a.x
	h.Set(turnHeader, strconv.FormatInt(a.begun.Sub(x.begun).Milliseconds(), 10))
	if left := x.queued(a.begun).MaxWait; x.search.BusyWait == 0 || x.search.Expired(a.begun) {
		h.Set(maxWaitHeader, strconv.FormatFloat(cmp.Or(left, a.turn.limit).Seconds(), 'f', 3, 64))
	}
}

// hearTurn notes whether a pod of the region has started the request.
func (a *attempt) hearTurn(state string) {
	switch state {
	case turnWaiting:
		a.turn.place.Store(waitingThere)
	case turnPresumed:
		a.turn.place.Store(presumedWaiting)
	default:
		a.turn.place.Store(runningThere)
		a.turn.waited.Store(int64(a.x.proxy.opts.Now().Sub(a.begun)))
	}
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
	if peers, ok := spilling.Forwarder(x.proxy.opts.Spill); ok && x.req.From == "" && peers.Expects(now, x.req) {
		x.outlastsRestart = true
	}
	return x.outlastsRestart
}

// guestTurn is the state of a request that waits here for another region.
type guestTurn struct {
	granted bool
	over    bool          // the queue has refused the request
	age     time.Duration // at its arrival
}

// grantTurn lets a request from another region queue, if that region asks for it.
func (x *exchange) grantTurn() {
	if x.req.From == "" {
		return
	}
	if age, err := strconv.ParseUint(x.in.Header.Get(turnHeader), 10, 40); err == nil {
		x.turn = guestTurn{granted: true, age: time.Duration(age) * time.Millisecond}
		x.search.GrantTurn(x.begun, x.turn.age)
		x.reportTurn(turnWaiting)
	}
}

// reportTurn tells the request's region whether a pod has it, so that a client that leaves is billed only for work. It needs
// a connection that is known to be direct, because some load balancers take a 103 for the final response.
func (x *exchange) reportTurn(state string) {
	if x.turn.granted && x.in.TLS != nil && len(x.in.TLS.PeerCertificates) > 0 && !x.duplex() {
		x.relay1xx(http.StatusEarlyHints, http.Header{turnHeader: {state}})
	}
}

// busyWait returns how long the request may wait here while its pods are working, or zero if it has a timeout.
func (x *exchange) busyWait() time.Duration {
	limit := x.proxy.queueLimits.Load().BusyWaitLimit(x.req)
	if hasRun := x.duplex() || x.req.Same != (regions.Fingerprint{}); hasRun {
		return limit
	}
	return max(0, limit-x.turn.age)
}
