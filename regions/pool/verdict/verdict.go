// Package verdict decides whether a pod gets requests for a model, and why. [Of] is the whole decision, and rests on
// [Evidence]: probe and inventory check the pod, and pool follows its requests.
//
// [OutlierPolicy] turns the results of those requests into [Evidence.Requests]. It is a state machine, driven by
// each [Event] and by time.
package verdict

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Kind is the condition of a pod.
type Kind uint8

// The kinds of verdict.
const (
	Paused  Kind = iota // gets no new requests, but may still finish those that it has
	Serving             // gets requests
	Full                // healthy, and gets requests as soon as it has room
	Failing             // passes its health checks, but fails or stalls requests
	Dead                // its server or engine is down
)

// String is the kind's name in logs and the admin API.
func (k Kind) String() string {
	return [...]string{Paused: "paused", Serving: "serving", Full: "full", Failing: "failing", Dead: "dead"}[k]
}

// Verdict is the judgement of one model on one pod.
type Verdict struct {
	Kind Kind
	// State says whether the pod is in rotation; see [core.PodState.Takes].
	State core.PodState
	// Fenced keeps a pod that is in rotation from getting requests that another pod could serve.
	Fenced bool
	// Why is the reason. It is empty if nothing is amiss.
	Why string
}

// Finding is the conclusion from a pod's recent rounds of checks and broken connections.
type Finding uint8

// The findings.
const (
	Unchecked      Finding = iota
	Passing                // it answers, is healthy and has the model
	Unanswered             // checks time out
	Suspended              // the engine reports that it is asleep, paused or draining
	Closing                // new connections are closed without a response
	NotReady               // the engine reports an error, or lacks the model
	Refused                // new connections are refused
	LosingRequests         // requests lost their connections, and no check has passed since
	FailingCanary          // periodic canaries fail
)

// Checks is the result of a pod's health checks.
type Checks struct {
	Finding Finding
	// Recovered means that the checks pass after having failed a moment ago.
	Recovered bool
	// Since is when the check began that led to the finding [Unanswered].
	Since time.Time
	// Passed is when the latest check began that passed, if the checks now fail.
	Passed time.Time
}

// Pass reports whether the checks find nothing wrong.
func (c *Checks) Pass() bool { return c.Finding == Passing }

// Fail reports whether the server has stopped answering its probes with success. A periodic canary is no such probe,
// because it may wait behind real work.
func (c *Checks) Fail() bool {
	return c.Finding == Unanswered || c.Finding == Suspended || c.Finding == Refused || c.Finding == NotReady
}

// Down reports whether the checks show that the server has stopped or is stopping.
func (c *Checks) Down() bool {
	return c.Finding == Refused || c.Finding == NotReady || c.Finding == Closing
}

// outputLasts is how long output counts as evidence of health. It exceeds the gaps between the tokens of a
// saturated pod.
const outputLasts = 2 * time.Second

// Delivering reports whether a pod's last output outweighs its failed checks. Output from before the failure does
// not, so a pod that freezes leaves rotation as soon as its checks fail.
func (c *Checks) Delivering(lastOutput, now time.Time) bool {
	return lastOutput.After(c.Since) && now.Sub(lastOutput) < outputLasts
}

// Evidence is all that is known about one model on one pod.
type Evidence struct {
	// Removed and Terminating come from discovery.
	Removed, Terminating bool
	// StandsBy means that Kubernetes marks the pod unready, while the model has a ready pod that works.
	StandsBy bool
	// Finding comes from the health checks.
	Finding Finding
	// Delivering is the result of [Checks.Delivering].
	Delivering bool
	// Requests is the state that the outcomes of requests have earned: ready, warming, or ejected for the reason in
	// Ejection. It is gone from when the checks find the pod down until they pass again.
	Requests core.PodState
	Ejection string
	// Stalled means that the pod has accepted work and produces nothing, not even for a canary. AllStalled means
	// that so have the model's other pods in rotation.
	Stalled, AllStalled bool
	// StallProven means that work cannot explain the stall; otherwise the pod may just be busy.
	StallProven bool
	// NoRoom means that all slots are taken, or that the pod has just refused a request as full.
	NoRoom bool
	// RefusesIdle means that it has refused a request as full while it held no other, and has served none since.
	RefusesIdle bool
}

// Responsive reports whether the pod passes its checks or is excused from them, however its requests fare.
func (e *Evidence) Responsive() bool { return ofChecks(e).Kind == Serving }

// Of returns the verdict on a pod. The first rule that applies decides: discovery, then health checks, then the
// outcomes of requests, then progress, then load.
func Of(e *Evidence) Verdict {
	if e.Removed {
		return out(Paused, core.PodDraining, "removed by discovery")
	}
	checked := ofChecks(e)
	switch {
	case e.Terminating && checked.State != core.PodGone:
		return out(Paused, core.PodDraining, "terminating")
	case checked.Kind != Serving:
		return checked
	case e.Requests == core.PodEjected:
		return out(Failing, core.PodEjected, e.Ejection)
	case e.Stalled:
		return ofStall(e)
	case e.StandsBy && checked.State.Takes():
		checked.State, checked.Why = core.PodWarming, "not ready in Kubernetes: it gets only the requests that the ready pods cannot take"
	}
	switch {
	case e.RefusesIdle:
		checked.Kind, checked.Why = Full, "it refuses requests although it is not known to hold any: it is broken, or has other clients"
	case e.NoRoom:
		checked.Kind = Full
	}
	return checked
}

// Untroubled reports whether the state of a listed pod's verdict is simply [Evidence.Requests]. It spares a large pool
// from gathering the evidence on most pods. marked says that discovery has marked the pod as terminating or unready.
func Untroubled(marked bool, finding Finding) bool { return !marked && finding == Passing }

// ofStall returns the verdict on a pod that passes its checks and produces nothing.
func ofStall(e *Evidence) Verdict {
	v := Verdict{Kind: Full, State: e.Requests, Fenced: !e.AllStalled, Why: "silent: it is busy, or has stalled"}
	if e.StallProven {
		v.Kind, v.Why = Failing, "stalled: it passes health checks, but is hung and generates nothing"
	}
	if e.AllStalled {
		v.Why += "; it still gets requests, because no pod does better"
	}
	return v
}

// ofChecks returns the verdict that follows from the health checks and the pod's output.
func ofChecks(e *Evidence) Verdict {
	switch e.Finding {
	case Passing:
		return Verdict{Kind: Serving, State: e.Requests}
	case Unanswered:
		if e.Delivering && e.Requests != core.PodGone {
			return Verdict{Kind: Serving, State: e.Requests, Why: "busy: health checks time out, but it delivers tokens"}
		}
		return out(Paused, core.PodGone, "health checks time out, and it delivers nothing")
	case Suspended:
		if e.Delivering {
			return out(Paused, core.PodDraining, "the engine accepts no work, and is finishing its requests")
		}
		return out(Paused, core.PodGone, "the engine is asleep, paused, starting or draining")
	case Closing:
		return out(Paused, core.PodDraining, "new connections are closed without a response: draining or dead")
	case NotReady:
		return out(Dead, core.PodGone, "the engine or the model is not ready")
	case Refused:
		return out(Dead, core.PodGone, "connection refused")
	case LosingRequests:
		return out(Failing, core.PodEjected, "requests lose their connections")
	case FailingCanary:
		return out(Failing, core.PodGone, "canaries fail: it reports ready, but does not generate")
	default:
		return out(Paused, core.PodGone, "no health check has passed yet")
	}
}

// out returns the verdict on a pod that is out of rotation.
func out(kind Kind, state core.PodState, why string) Verdict {
	return Verdict{Kind: kind, State: state, Why: why}
}
