package engine

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/probe"
)

// prober runs one agent's health probes of one pod. To reduce the number of simulation events, it
// does not probe a healthy pod until something happens to that pod.
type prober struct {
	agent      *agent
	pod        *pod
	state      probe.State
	probed     time.Time
	lastOutput time.Time     // of any stream of the agent
	nextAt     time.Duration // time of the next probe; 0 if none is scheduled
	busy       bool          // a probe is in flight
	ended      bool
}

// wakeProber resumes probing p at a random point in the probe interval.
func (a *agent) wakeProber(p *pod) {
	if x := a.probers[p]; x != nil && x.nextAt == 0 && !x.busy {
		x.schedule(time.Duration(a.w.rng.Int64N(int64(probe.DefaultPolicy().Every))))
	}
}

// schedule sets the next probe after a delay, unless an earlier one is pending.
func (x *prober) schedule(after time.Duration) {
	c := x.agent.w.clock
	at := c.Now() + max(after, 1)
	if x.nextAt != 0 && x.nextAt <= at {
		return
	}
	x.nextAt = at
	c.At(at, func() {
		if x.nextAt == at && !x.busy && !x.ended && !x.agent.ended {
			x.nextAt = 0
			x.probe()
		}
	})
}

func (x *prober) probe() {
	c := x.agent.w.clock
	x.probed, x.busy = c.Time(), true
	observed, took := x.pod.probeResult(probe.ReachTimeout)
	c.After(took, func() {
		x.busy = false
		if x.ended || x.agent.ended {
			return
		}
		x.step(core.Observation{Pod: x.pod.id, Kind: observed, Took: took})
		if !x.settled() {
			x.scheduleNext()
		}
	})
}

// scheduleNext schedules the next probe according to the probe policy.
func (x *prober) scheduleNext() {
	x.schedule(probe.DefaultPolicy().Due(x.state, x.probed).Sub(x.agent.w.clock.Time()))
}

// settled reports whether further probes would leave the pod's state unchanged.
func (x *prober) settled() bool {
	return x.pod.state == up && x.state.Pod() == core.PodReady && !x.state.Suspect()
}

// step applies an observation from a probe or a request and updates the pool.
func (x *prober) step(obs core.Observation) {
	now := x.agent.w.clock.Time()
	before := x.state
	x.state = probe.DefaultPolicy().Step(x.state, obs, now)
	if checks := x.state.Checks(); checks != before.Checks() {
		for _, m := range x.pod.serves {
			x.agent.pool.SetChecks(now, x.pod.id, m, checks)
		}
	}
	if x.state.Pod() == core.PodGone && before.Pod() != core.PodGone {
		x.agent.holdCauses(x.pod)
	}
	if s := x.state.Suspect(); s != before.Suspect() {
		for _, m := range x.pod.serves {
			x.agent.pool.SetSuspect(x.pod.id, m, s)
		}
	}
}

// observe records a passive health observation made by a request.
func (a *agent) observe(p *pod, observed core.ObservationKind) {
	x := a.probers[p]
	if x == nil {
		return
	}
	x.step(core.Observation{Pod: p.id, Kind: observed})
	if observed != core.SawServed && !x.busy {
		x.scheduleNext()
	}
}
