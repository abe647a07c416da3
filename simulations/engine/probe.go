package engine

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/probe"
)

// watch is one agent's probes of one pod. A pod that is well is not asked while nothing
// happens to it: the answer would change nothing.
type watch struct {
	agent   *agent
	pod     *pod
	state   probe.State
	probed  time.Time
	planned time.Duration // of the next probe, 0 for none
	busy    bool          // a probe is under way
	ended   bool
}

// stir has a pod probed when its next probe would have been.
func (a *agent) stir(p *pod) {
	if x := a.watch[p]; x != nil && x.planned == 0 && !x.busy {
		x.plan(time.Duration(a.w.rng.Int64N(int64(probe.DefaultPolicy().Every))))
	}
}

// plan plans the next probe for a while from now.
func (x *watch) plan(after time.Duration) {
	c := &x.agent.w.clock
	at := c.Now() + max(after, 1)
	if x.planned != 0 && x.planned <= at {
		return
	}
	x.planned = at
	c.At(at, func() {
		if x.planned == at && !x.busy && !x.ended && !x.agent.ended {
			x.planned = 0
			x.ask()
		}
	})
}

// ask probes.
func (x *watch) ask() {
	c := &x.agent.w.clock
	x.probed, x.busy = c.Time(), true
	sight, took := x.pod.sight(probe.DefaultOptions().Timeout)
	c.After(took, func() {
		x.busy = false
		if x.ended || x.agent.ended {
			return
		}
		x.step(regions.Observation{Pod: x.pod.id, Model: x.pod.model.Name, Sight: sight, Took: took})
		if !x.settled() {
			x.due()
		}
	})
}

// due plans the next probe as the policy wants it.
func (x *watch) due() {
	x.plan(probe.DefaultPolicy().Due(x.state, x.probed).Sub(x.agent.w.clock.Time()))
}

// settled reports that further probes would find what this one has found.
func (x *watch) settled() bool {
	return x.pod.state == up && x.state.Pod() == regions.PodReady && !x.state.Suspect()
}

// step takes in an observation, of a probe or of a request.
func (x *watch) step(obs regions.Observation) {
	now := x.agent.w.clock.Time()
	before, doubted := x.state.Pod(), x.state.Suspect()
	x.state = probe.DefaultPolicy().Step(x.state, obs, now)
	after := x.state.Pod()
	if after != before {
		x.agent.pool.SetState(now, x.pod.id, x.pod.model.Name, after)
		if after == regions.PodGone {
			x.agent.out(x.pod)
		}
	}
	if s := x.state.Suspect(); s != doubted {
		x.agent.pool.SetSuspect(x.pod.id, x.pod.model.Name, s)
	}
}

// saw takes in what a request saw of a pod in passing.
func (a *agent) saw(p *pod, sight regions.Sight) {
	x := a.watch[p]
	if x == nil {
		return
	}
	x.step(regions.Observation{Pod: p.id, Model: p.model.Name, Sight: sight})
	if sight != regions.SawServed && !x.busy {
		x.due()
	}
}
