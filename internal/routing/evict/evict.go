// Package evict decides whether a running request stays at its destination, is copied, moves or fails. [Decide] is the
// whole decision, for the proxy and for the simulator.
//
// A destination that may have stalled gets no new requests, but its running requests are ended only on proof, because a healthy
// engine may be silent for minutes while it loads a model, reads a prompt or writes a tool call. If there is only a sign of a
// stall (a doubt), a second attempt (a copy) runs elsewhere, and the client gets the one that delivers first.
package evict

import (
	"time"
)

const (
	// unansweredSilence is how long a request must be silent at a destination that fails its probes. It is about ten
	// gaps between tokens, so a pod that drains but still generates keeps its requests.
	unansweredSilence = time.Second
	// streamSilence is the gap between two tokens after which a stream has stopped.
	streamSilence = 3 * time.Second
	// peerSilence is how long a peer region is given to recover a stopped stream by itself. It needs 7 s to find that a pod is
	// silent, and cannot ask this region to move a bidirectional stream.
	peerSilence = 8 * time.Second
	// briefHold is how long a request that may have paused its pod is kept from other pods, if the model could spare a second
	// pod. By then, a prompt that is not huge has been tokenized. The request may well be harmless, because any request that
	// arrives just as a pod freezes looks like the cause.
	briefHold = 5 * time.Second
	// LongSilence is how long a progress counter must stand still to prove a stall. A prompt that may have stopped
	// a pod's streams gets at least as long to be read.
	LongSilence = 30 * time.Second
)

// Kind is the kind of a destination.
type Kind uint8

// The kinds of destination.
const (
	Pod    Kind = iota
	Router      // the frontend of several workers, whose output hides one that has stalled
	Peer        // another region, which recovers the request itself while it has a pod that works
	Remote      // a hosted provider, or a region of a client's proxy; nothing is known of its engines
)

// Health is the evidence that a destination has stalled. Later values are stronger evidence.
type Health uint8

// The degrees of health.
const (
	Working     Health = iota
	Silent             // it holds requests and sends nothing; it may be busy
	Halted             // it is silent, although streams were flowing
	Unanswering        // it fails its probes and sends nothing
	Frozen             // its progress counter stands still, and it has no prompt to read
)

// Ending says why a destination will stop at a deadline.
type Ending uint8

// The reasons for a deadline.
const (
	Stays Ending = iota
	PodStops
	RegionEmpties
)

// Destination describes where a request runs.
type Destination struct {
	Kind   Kind
	Health Health
	Ending Ending
	// Reading means that the pod may still be reading this request's prompt, and that this may be why its streams have stopped.
	Reading bool
	// Silence is how long the pod has had requests without showing progress on any.
	Silence time.Duration
	// Hung means that the pod also answers no canary (a test request), and that none of its prompts explains this.
	Hung bool
	// Widespread means that another pod, which had no prompt to read, has stopped answering at the same time.
	Widespread bool
	// Redundant means that the model has two other pods in rotation, or another region. Only [Unanswering] needs it.
	Redundant bool
	// MissedCheck means that its latest health check did not pass, and that it has delivered nothing for a second.
	MissedCheck bool
	// Quiet means that it has held the request for seconds without any output. A stalled pod that has just passed its
	// checks again is quiet, although it is not yet [Silent].
	Quiet bool
}

// Mobility says how a request could be served elsewhere.
type Mobility uint8

// The degrees of mobility.
const (
	Stateful    Mobility = iota // it needs this pod
	Unique                      // it must not run again, or its output cannot be continued
	Replayed                    // like Restartable, but it has used its retries, so it can only be copied
	Restartable                 // the client has no output, and the request may run again
	Resumable                   // its output can be continued
)

// Stage is how far a response has come.
type Stage uint8

// The stages of a response.
const (
	Unanswered Stage = iota // it has not begun, or is not a stream
	Accepted                // a stream has begun, but has no output
	Flowing                 // a stream has output
	Orphaned                // the client has left, and the request only holds its slot
)

// Role says whether an attempt runs alone, or is the original or the copy of a pair.
type Role uint8

// The roles. A request has one copy at a time.
const (
	Only   Role = iota
	First       // it has a copy, or another region is in charge of copying it
	Second      // it is a copy
)

// Request describes a running request.
type Request struct {
	Stage    Stage
	Mobility Mobility
	// Silence is how long it has waited for the destination. It is zero while it waits for its client.
	Silence time.Duration
	// TimedOut means that the silence has reached the operator's timeout for the first or the next output.
	TimedOut bool
	// EveryToken means that the engine sends every token at once.
	EveryToken bool
	// Hold is how much longer the request is kept from other pods, because it may have paused its pod and would pause the next
	// one too. It is what remains of the time that watchdog.Holds has returned.
	Hold time.Duration
	Role Role
	// Usual is how long the model's requests of its size wait for output, or 0 if that is unknown.
	Usual time.Duration
	// Copies counts the copies that were sent during this silence, and SinceCopy is the age of the latest.
	Copies    int
	SinceCopy time.Duration
	// Credit is the state of its model's budget for copies.
	Credit Credit
	// Duplex means that the client is still sending, so that the request cannot run twice at once.
	Duplex bool
	// Elsewhere means that another destination could serve it, or its client's retry. Only [Frozen] and TimedOut need it.
	Elsewhere bool
	// SpilledIn means that the request came from another region. Returned means that this region is being emptied, but no other
	// region took the request.
	SpilledIn, Returned bool
}

// Action is what happens to a request.
type Action uint8

// The actions. Without proof, a request moves or fails only if a destination that works can take it.
const (
	Stay Action = iota
	Copy        // run a second attempt, and end the first when that delivers
	Move        // end the attempt, and retry or resume the request elsewhere
	Fail
)

// Reason explains a decision. The reasons for staying despite a deadline are values of a metric's label.
type Reason string

// The reasons.
const (
	Timeout       Reason = "timeout"
	CounterStill  Reason = "counter-still"
	ProbesFail    Reason = "probes-fail"
	StreamStopped Reason = "stream-stopped"
	Overdue       Reason = "overdue"
	CopyHangs     Reason = "copy-hangs"
	Deadline      Reason = "deadline"

	IsStateful    Reason = "stateful"
	NotStreaming  Reason = "not-streaming"
	NotResumable  Reason = "not-resumable"
	IsSpilledIn   Reason = "spilled-in"
	NoDestination Reason = "no-destination"
)

// Decide returns what to do with a running request. The first rule that applies decides: proof of a stall, then a sign of one,
// then a destination that is about to stop. A lost connection, an engine's error and the timeout for a whole request end an
// attempt without a call to Decide.
func Decide(d Destination, r Request) (Action, Reason) {
	var (
		proven   = d.Health == Frozen && r.Silence > 0
		doubt    = doubtAbout(d, r)
		again    = mayRunAgain(d, r, doubt)
		movable  = r.Mobility >= Restartable
		released = d.Widespread || d.Redundant && r.Silence >= briefHold
		held     = r.Hold > LongSilence || r.Hold > 0 && !released
		// A stream's keep-alives stop its client from timing out, so nothing else would end the wait.
		waitsInVain = r.Stage != Unanswered && !r.Duplex && r.Silence >= LongSilence
		// A peer never counts as just slow, because its other output may hide one pod that has stalled.
		justSlow = d.Health == Working && !d.Quiet && d.Kind != Peer
		// A copy is sent again to a free slot, so it needs no retry of its own.
		survivesTimeout = !justSlow && !held && (movable || r.Role == Second)
	)
	switch {
	case r.TimedOut && r.Elsewhere && survivesTimeout:
		return Move, Timeout
	case r.TimedOut:
		return Fail, Timeout
	case r.Stage == Orphaned && doubt == ProbesFail:
		return Fail, doubt
	case copyHangs(d, r, doubt):
		return Fail, CopyHangs
	case proven && r.Elsewhere && movable:
		return Move, CounterStill
	case proven && r.Elsewhere && waitsInVain:
		return Fail, CounterStill
	case again && r.Mobility >= Replayed && !held && !r.Duplex && r.Role == Only:
		return Copy, doubt
	case again && movable && r.Duplex: // it cannot be copied
		return Move, doubt
	case d.Ending == Stays:
		return Stay, ""
	case r.Mobility == Stateful:
		return Stay, IsStateful
	case r.Stage == Unanswered:
		return Stay, NotStreaming
	case r.Mobility != Resumable:
		return Stay, NotResumable
	case d.Ending == RegionEmpties && r.SpilledIn:
		return Stay, IsSpilledIn
	case d.Ending == RegionEmpties && r.Returned:
		return Stay, NoDestination
	default:
		return Move, Deadline
	}
}

// doubtAbout returns the sign that a request has stalled, or "" if there is none.
func doubtAbout(d Destination, r Request) Reason {
	stopped := r.EveryToken && r.Stage == Flowing && r.Silence >= streamSilence
	switch {
	case d.Health == Unanswering && r.Silence >= unansweredSilence:
		return ProbesFail
	case stopped && d.Kind == Router, stopped && d.Health != Working, stopped && d.Kind == Peer && r.Silence >= peerSilence:
		return StreamStopped
	case r.EveryToken && d.Health >= Halted && !d.Reading && r.Silence >= streamSilence:
		return StreamStopped
	case isOverdue(d, r):
		return Overdue
	default:
		return ""
	}
}
