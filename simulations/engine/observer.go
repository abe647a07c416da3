package engine

import (
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/simulations"
)

// Observer holds optional callbacks for simulation events. Callbacks may inspect the [World]
// but must not change it, so that observing a run does not affect its result.
type Observer struct {
	// Begin is called before the first event, Second every virtual second, and End last.
	Begin, Second, End func(*World)
	// Began and Ended are called for each client request, with a unique ID.
	Began func(request uint64)
	Ended func(request uint64, r simulations.Request)
	// Answered is called for each query to a name server or redirector, even if it fails.
	Answered func(ns int, q Question, a Answer, ok bool)
	// Planned is called when a Rhumb director computes a plan.
	Planned func(Planning)
	// Entered is called when a request, spilled or not, reaches a gateway.
	Entered func(at Process, m core.ModelName)
	// Reached is called when a client's request arrives in a region, from the client or by spillover.
	Reached func(request uint64, l *simulations.Load, r *simulations.Region)
	// Hosted is called when a client's request is sent to a hosted provider.
	Hosted func(request uint64, l *simulations.Load, p *simulations.Provider)
	// Harmed is called when a client's request reaches a pod that fails it or is stalled.
	Harmed func(Harm)
	// Repeated is called when a gateway's budget allows a retry.
	Repeated func(Repeat)
	// HeldForCache is called when a long prompt's wait for room in a cache ends.
	HeldForCache func(waited time.Duration)
	// CopyCanceled is called when a copy that has generated some tokens is canceled while its original still runs on a pod.
	CopyCanceled func(original core.PodID, tokens int)
	// Spilled is called when a spillover lease is granted. The returned function is called when
	// the lease is released.
	Spilled func(Spill) (ended func())
}

// Planning describes one plan computed by a director.
type Planning struct {
	Director int
	Life     int       // number of times the director has started
	Now      time.Time // on the director's clock
	controller.Change
}

// Harm describes an attempt on a pod that passes its probes, but returns an error or is stalled.
type Harm struct {
	Request uint64
	Region  core.RegionID
	Model   core.ModelName
	Stalled bool
}

// Process identifies one run of an agent.
type Process struct {
	Agent core.AgentID
	Epoch uint64
}

func (a *agent) process() Process { return Process{a.id, a.epoch} }

// Repeat describes a retry by a gateway. Cause is the failure that caused it, and Running is the
// number of active requests for the model at that gateway.
type Repeat struct {
	Process
	Model   core.ModelName
	Cause   retry.Cause
	Running int
	// Right is true if this event is not a new retry but a refund: an earlier retry succeeded on another
	// pod, so its cost was returned to the retry budget.
	Right bool
}

// Spill describes a spillover lease granted to a request.
type Spill struct {
	Process
	Source, To core.RegionID
	Model      core.ModelName
	Guest      bool // the request had already been spilled once
	Must       bool // there was no local pod to wait for
	Budget     core.MilliSlots
	Counted    time.Duration // when the gateway last refreshed its spillover budgets
}

// Life returns the number of times a Rhumb director has started, or 0 while it is down.
func (w *World) Life(director int) int {
	if d := w.directors[director]; !d.down {
		return d.generation
	}
	return 0
}

// Left describes the requests and leases still held by pods and gateways. After a run, each
// entry is a leak.
func (w *World) Left() []string {
	var out []string
	for _, p := range w.providers {
		if p.running != 0 {
			out = append(out, fmt.Sprintf("provider %s has %d requests", p.spec.Name, p.running))
		}
	}
	for _, r := range w.regions {
		for _, p := range r.pods {
			if n := p.gpu.Running() + p.gpu.Waiting(); n > p.canaries || len(p.exchanges) > 0 {
				out = append(out, fmt.Sprintf("pod %s has %d sequences and %d requests", p.id, n, len(p.exchanges)))
			}
		}
		for _, a := range r.allAgents() {
			waiting := 0
			for _, n := range a.queues.Waiting() {
				waiting += n
			}
			if waiting+len(a.exchanges)+len(a.pool.Loads())+len(a.spill.Out())+len(a.local.Places.SpilledIn.Counts()) > 0 {
				out = append(out, fmt.Sprintf("agent %s: %d queued, %d active, pod loads %v, spilled out %v, spilled in %v",
					a.id, waiting, len(a.exchanges), a.pool.Loads(), a.spill.Out(), a.local.Places.SpilledIn.Counts()))
			}
		}
	}
	return out
}

// BusyPods returns the summed utilization of a region's ready pods of a model: each one's share of slots in use, or 1 if
// prompts are waiting for their turn.
func (w *World) BusyPods(region core.RegionID, m core.ModelName) float64 {
	sum := 0.0
	for _, p := range w.byName[region].replicas(m) {
		switch {
		case p.state != up || p.halted():
		case p.gpu.Reading() > 1:
			sum++
		default:
			sum += float64(p.gpu.Running()) / float64(p.model.Slots)
		}
	}
	return sum
}
