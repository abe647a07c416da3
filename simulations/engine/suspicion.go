package engine

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// checkSuspicions sends the canaries that the pool asks for, and reviews the requests on silent pods.
func (a *agent) checkSuspicions() {
	now := a.w.clock.Time()
	for _, p := range a.region.pods {
		a.markProgress(p)
	}
	for _, c := range a.pool.Canaries(now) {
		a.sendCanary(c)
	}
	for _, p := range a.region.pods {
		for _, m := range p.serves {
			a.reviewRequests(p, m)
		}
	}
}

// shareSuspicions puts the models that this agent finds failing or silent under suspicion at all agents of the region.
func (a *agent) shareSuspicions(models []core.ModelStatus) {
	for i := range models {
		for _, other := range a.region.agents {
			switch models[i].Failing {
			case core.Whole:
				other.pool.SuspectModel(models[i].Name)
			case evict.SilentShare:
				other.pool.SuspectStall(a.w.clock.Time(), models[i].Name)
			}
		}
	}
}

// markProgress tells the pool if the pod has sent the agent a token since the last call. Tokens are not events, so
// it looks only at the oldest running stream, unless the pod withholds some: a pod's streams advance together.
func (a *agent) markProgress(p *pod) {
	for _, s := range p.exchanges {
		if s.agent != a || s.seq == nil || !s.streaming {
			continue
		}
		if made := s.tokensShown(); made != s.made {
			s.made = made
			s.lease.Progress().Mark()
			a.heardFrom(p)
			return
		}
		if p.model.Withholds == 0 {
			return
		}
	}
}

// heardFrom records that a pod's streams flow. Any copies of them are obsolete.
func (a *agent) heardFrom(p *pod) {
	x := a.probers[p]
	if x == nil {
		return
	}
	if wasSilent := a.w.clock.Time().Sub(x.lastOutput) > pool.CanariesEvery; wasSilent {
		for _, s := range slices.Clone(p.exchanges) {
			if s.agent == a && s.streaming {
				s.dropCopy()
			}
		}
	}
	x.lastOutput = a.w.clock.Time()
}

// tokensShown returns the tokens that the current pod has streamed.
func (s *exchange) tokensShown() int {
	return min(s.pod.gpu.Made(s.seq), s.seq.Answer-int(s.pod.model.Withholds*float64(s.seq.Answer)))
}

// canaryPrompt is the length of a canary's prompt in tokens.
const canaryPrompt = 2

// sendCanary has a pod generate one token, and reports the result to the pool.
func (a *agent) sendCanary(c pool.Canary) {
	over := false
	report := func(observed core.ObservationKind) {
		if !over && !a.ended {
			a.pool.CanaryDone(a.w.clock.Time(), c, observed)
		}
		over = true
	}
	p := a.region.pod(c.Pod.ID)
	switch {
	case p == nil || p.state != up && p.state != hung:
		report(core.SawRefused)
	case a.skipsCanary(p, c):
		report(0)
	case a.w.net.Chance(p.fails):
		a.w.clock.After(errorLatency, func() { report(core.SawNotReady) })
	default:
		seq := &gpu.Sequence{Model: c.Model, Prompt: canaryPrompt, Answer: 1, First: func() {}, Done: func() { report(core.SawReady) }}
		p.canaries++
		p.gpu.Add(seq)
		a.w.clock.After(pool.CanaryTimeout, func() {
			p.canaries--
			if !over {
				p.gpu.Drop(seq)
			}
			report(core.SawTimeout)
		})
	}
}

// skipsCanary reports whether a canary would show nothing, or could interrupt a request.
func (a *agent) skipsCanary(p *pod, c pool.Canary) bool {
	isBusy := slices.ContainsFunc(p.exchanges, func(s *exchange) bool { return s.agent == a })
	return p.spec.NoText || p.engine.LoadsOnDemand && !c.AfterErrors() || p.engine.MayBeInterrupted() && isBusy
}
