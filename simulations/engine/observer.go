package engine

import (
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/director/mind"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy/budget"
	"github.com/rhumb-lb/rhumb/simulations"
)

// Observer is told what happens in a world as it happens; what is nil is not told. It may
// look at the world, by what a [Policy] may and by Left and Life, and changes nothing:
// a run is the same with it and without.
type Observer struct {
	// Begin is called before anything happens, Second each second, and End when all has
	// ended.
	Begin, Second, End func(*World)
	// Began and Ended are of a request, by a number of its own.
	Began func(request uint64)
	Ended func(request uint64, r simulations.Request)
	// Answered is of a name server or redirector, whether or not it had an answer.
	Answered func(ns int, q Question, a Answer, ok bool)
	// Planned is of a director of Rhumb.
	Planned func(Planning)
	// Entered is of a request at a gateway, a guest or not.
	Entered func(at Process, m regions.ModelName)
	// Repeated is of another attempt at a request that a gateway's budget allowed.
	Repeated func(Repeat)
	// Spilled is of a place in another region; ended is called when it is given back.
	Spilled func(Spill) (ended func())
}

// Planning is a plan that a director has made.
type Planning struct {
	Director int
	Life     int       // how often the director was started
	Now      time.Time // by its clock
	mind.Change
}

// Process is an agent's process.
type Process struct {
	Agent regions.AgentID
	Epoch uint64
}

func (a *agent) process() Process { return Process{a.id, a.epoch} }

// Repeat is another attempt at a request, after one that ended How, at a gateway that has
// so many requests of the model.
type Repeat struct {
	Process
	Model   regions.ModelName
	How     budget.How
	Running int
	// Right tells, later, that another pod has served what an attempt ended with a doubt of.
	Right bool
}

// Spill is a place that an agent's row gave to a request.
type Spill struct {
	Process
	Source, To regions.ID
	Model      regions.ModelName
	Guest      bool // the request came from another region already
	Must       bool // there was no pod to wait for
	Budget     regions.MilliSlots
	Counted    time.Duration // when the gateway last heard what is free elsewhere, and counted what it had there
}

// Life is how often a director of Rhumb was started, 0 while it does not run.
func (w *World) Life(director int) int {
	if d := w.directors[director]; !d.down {
		return d.life
	}
	return 0
}

// Left says what is held in the regions: sequences on pods, and what gateways count.
func (w *World) Left() []string {
	var out []string
	for _, r := range w.regions {
		for _, p := range r.pods {
			if n := p.gpu.Running() + p.gpu.Waiting(); n+len(p.stays) > 0 {
				out = append(out, fmt.Sprintf("pod %s has %d sequences and %d requests", p.id, n, len(p.stays)))
			}
		}
		for _, a := range r.all() {
			waiting := 0
			for _, n := range a.lines.Waiting() {
				waiting += n
			}
			if waiting+len(a.stays)+len(a.pool.Loads())+len(a.spill.Out())+len(a.guests.Counts()) > 0 {
				out = append(out, fmt.Sprintf("agent %s: %d queued, %d active, pod loads %v, spilled out %v, spilled in %v",
					a.id, waiting, len(a.stays), a.pool.Loads(), a.spill.Out(), a.guests.Counts()))
			}
		}
	}
	return out
}
