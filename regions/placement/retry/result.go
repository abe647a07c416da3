// Package retry decides what follows a failed attempt. Gateways, rhumb connect and the simulator all describe the
// attempt as a [Result], and do what [Policy.Next] says. The package does no I/O and reads no clock.
//
// next.go has the rules. tries.go holds a request's limits, and budget.go bounds the load that a model's retries add. A replay is
// a retry of a request that may have run, and a miss is an attempt that did not start. kills.go and crashretry.go keep a request
// that crashes pods from being sent to one pod after another.
package retry

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

// Kind is a kind of destination.
type Kind uint8

// Kinds of destination.
const (
	Pod      Kind = iota // an engine in this region
	Router               // a pod that passes requests on to workers
	Peer                 // a region to which a gateway spills over
	Region               // a region to which a client's proxy sends
	Provider             // a hosted API
)

// Local reports whether the destination is a pod of this region.
func (k Kind) Local() bool { return k == Pod || k == Router }

// Stage is how far an attempt got.
type Stage uint8

// Stages of an attempt.
const (
	Unsent   Stage = iota // no byte of the request was written
	Sent                  // the request may have run
	Answered              // there is a response, which the client gets unless the request is retried
	Shown                 // the client may have part of the response
)

// Cause is why an attempt ended.
type Cause uint8

// Causes, in groups.
const (
	// Final means that no other attempt could do better: the response is valid, the request is invalid, a timeout has
	// passed, or the client has left.
	Final Cause = iota

	// The destination did not run the request.

	NoState   // it does not hold the request's sequence or stored response
	NoRoom    // a region has no slot at the moment
	Unfit     // a region can never serve it: it lacks the API, the model or the weights
	NotBegun  // a pod is shutting down or has unloaded the model, or the transport says that nothing began
	TooLong   // it exceeds a pod's context, and another pod's may be larger
	Amended   // a pod may have refused a header that the proxy added; the proxy omits it from now on
	Full      // a pod refused it with a status
	QueueFull // Triton's queue refused it
	Busy      // Triton's queue dropped it, but earlier steps of an ensemble may have run
	BusyTold  // like Busy, but inferred from a text that may quote the client's input
	Crowded   // a region's queue turned it away
	Unreached // connecting timed out

	// The request left the destination.

	Stalled    // the destination does no work
	Moved      // the proxy ended the attempt, as before a pod is stopped
	Overflowed // the pod failed all its requests, because they had outgrown the context that they share
	Unserved   // a region's gateway found no pod, perhaps after some had failed

	// The destination failed, or the request made it fail.

	Lost    // the connection failed
	Aborted // the pod dropped the request before any output: it died, or rejected the request
	Told    // a stream had an error event
	Ailing  // status 502, 503 or 504, or an engine's report of its own failure
	Erred   // another error response that the pod or the request may have caused
	Broken  // an error that is the request's own unless the pod turns out to be dead
)

// failure reports whether the destination failed, or the request made it fail.
func (c Cause) failure() bool { return c >= Lost }

// charged returns the cause under which a retry is counted. Errors without a rule of their own all count as [Erred].
func (c Cause) charged() Cause {
	switch c {
	case Busy, BusyTold, Lost, Aborted, Ailing:
		return c
	default:
		return Erred
	}
}

// Refusal reports whether the cause is that a pod had no room.
func (c Cause) Refusal() bool { return c == Full || c == QueueFull || c == Busy || c == BusyTold }

// Result is how one attempt ended.
type Result struct {
	Dest  place.Place
	At    Kind
	Stage Stage
	Cause Cause
	// Begun is when the attempt began.
	Begun time.Time
	// Reused means that its connection had served an earlier request.
	Reused bool
	// Flowed is how long it streamed output, or 0 if it had none.
	Flowed time.Duration
	// Kills is the number of pods that the other region reports as having died with the request; see [Policy.Kills].
	Kills int
}

// mayBeDeath reports whether the destination may have died, so that the decision needs a health check of it.
func (r Result) mayBeDeath() bool {
	if r.At == Region {
		return r.Cause == Lost || r.Cause == Unreached || r.Cause == Ailing
	}
	return r.At.Local() && r.Stage != Unsent && r.Cause.failure()
}

// Rerun says when a request may be sent again. Each value allows what the one before it does.
type Rerun uint8

// Values of Rerun.
const (
	Never     Rerun = iota // its body is gone
	IfUnsent               // if it certainly did not start
	IfRefused              // also if a pod says that it is full
	Always                 // it may run twice, and has a replay left
)

// Fate is what a health check has shown about the destination of a failed attempt.
type Fate uint8

// Fates of a destination.
const (
	Unchecked Fate = iota
	Alive
	Paused // it does not answer, but may yet go on
	Dead
)

// Stream is the state of a response that can be resumed.
type Stream uint8

// States of a stream.
const (
	NotResuming Stream = iota
	Continuing         // the attempt was to continue a stream
	Interrupted        // the caller has a continuation ready for the attempt's stream
)

// Facts is what is known about the request and its destination besides the result.
type Facts struct {
	Rerun  Rerun
	Fate   Fate
	Stream Stream
	// Replayable means that the request may run twice, even if it has no replay left.
	Replayable bool
	// Whole means that the request body was complete when the attempt began.
	Whole bool
	// Held means that the request is huge, and that its pod paused after receiving it. It is not retried, because it could pause
	// the next pod too.
	Held bool
	// LastRegion means that a client's proxy knows no other region for the request.
	LastRegion bool
}

// Action is what to do after an attempt.
type Action uint8

// Actions.
const (
	Deliver   Action = iota // give the client the attempt's response or error
	Check                   // check the destination's health, and ask again with its Fate
	Wait                    // wait for Step.After, and ask again
	Queue                   // find a destination, and wait for one if necessary
	Send                    // send to Step.To, which has been claimed
	Elsewhere               // send to another region if the client's proxy has one at once, and otherwise fail
	Resume                  // send the continuation, as for Queue
)

// Step is the decision about a failed attempt.
type Step struct {
	Do Action
	To place.Place
	// After is how long to wait first.
	After time.Duration
	// Distrust means that the pod's refusal may hide a fault, so that it should be probed.
	Distrust bool
}
