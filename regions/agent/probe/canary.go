package probe

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// A canary is a synthetic inference probe that generates one token. Triton can
// report a model ready while its backend process is dead or stuck. A canary
// briefly occupies a slot, so it runs rarely, and is skipped while real
// requests succeed.

// StepCanary returns the state after a canary that finished at now and lasted
// obs.Took.
//
//	result     pod in rotation               pod removed by canaries
//	ready      failure count is reset        recovers as after a good probe
//	any other  removed on second in a row    unchanged
//
// A failure is ignored if a request completed since the canary began, because
// the canary was then just queued on a busy pod. Pods that are down for another
// reason get no canaries. Refused and closed connections need no special case,
// since the next readiness probe detects them sooner.
func (p Policy) StepCanary(s State, obs core.Observation, now time.Time) State {
	began := now.Add(-obs.Took)
	switch {
	case obs.Kind == core.SawReady && s.canaryDown:
		if began.Before(s.failed) {
			return s // the response may predate the pod's latest failure
		}
		s.canaryDown = false
		return p.onReady(s, began, now)
	case obs.Kind == core.SawReady:
		s.canaries = 0
		return s
	case obs.Kind == 0, !s.pod.Takes(), s.served.After(began):
		return s
	}
	s.canaries++
	if s.canaries < max(1, p.Canaries) {
		return s
	}
	s = p.markDown(s, core.PodGone, verdict.FailingCanary, "canary failed repeatedly ("+obs.Kind.String()+"): the pod reports ready but does not generate", now)
	s.canaryDown = true
	return s
}

// DueCanary returns when the next canary should start, or false if none is needed. lastStart is the
// start of the previous canary, or zero. After a failure the interval is at most EveryOut. An early
// second result settles whether the pod is healthy, and frequent canaries cost nothing on a pod
// that is out of rotation, since its slots are unused.
func (p Policy) DueCanary(s State, lastStart time.Time) (time.Time, bool) {
	switch {
	case p.Canary <= 0, !s.pod.Takes() && !s.canaryDown:
		return time.Time{}, false
	case s.canaryDown, s.canaries > 0:
		return lastStart.Add(min(p.EveryOut, p.Canary)), true
	}
	last := slices.MaxFunc([]time.Time{s.since, lastStart, s.served}, time.Time.Compare)
	return last.Add(p.Canary), true
}

// canaryPoll is how often the runner checks whether a canary is due. It polls rather than setting a
// timer, because the due time moves with every completed request. One second is a tenth of the
// shortest allowed canary interval.
const canaryPoll = time.Second

// canaryModels is how many of a pod's models get canaries at the full rate. More share that rate.
const canaryModels = 16

// forModels returns the policy for canaries on a pod with so many models, and how often to check whether one is due.
func (p Policy) forModels(models int) (_ Policy, poll time.Duration) {
	stretch := func(d time.Duration) time.Duration {
		return d * time.Duration(max(models, canaryModels)) / canaryModels
	}
	p.Canary = stretch(p.Canary)
	return p, min(stretch(canaryPoll), max(canaryPoll, p.EveryOut))
}

// runCanaries sends canaries to one model on one pod. It has its own goroutine
// and semaphore, so that a hung canary cannot delay readiness probes.
func (r *Runner) runCanaries(ctx context.Context, w *watch, m *backend) {
	var asked time.Time
	early := rand.Float64() // spread the first canaries over the whole interval
	tick := time.NewTicker(canaryPoll)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.ended:
			return
		case <-tick.C:
		}
		pod, state := w.snapshot(m)
		policy, poll := r.options.Policy.forModels(len(pod.Models))
		tick.Reset(poll)
		due, wanted := policy.DueCanary(state, asked)
		if !wanted || time.Until(due) > time.Duration(early*float64(policy.Canary)) {
			continue
		}
		select {
		case <-ctx.Done():
			return
		case <-m.ended:
			return
		case r.canarySem <- struct{}{}:
		}
		asked, early = time.Now(), rand.Float64()*jitter
		obs := r.canary(ctx, pod, m.name)
		<-r.canarySem
		if ctx.Err() != nil {
			return // the result reflects the agent's shutdown, not the pod's health
		}
		r.step(w, m, obs, r.options.Policy.StepCanary, r.metrics.countCanary)
	}
}

// canary runs one canary.
func (r *Runner) canary(ctx context.Context, pod core.Pod, model core.ModelName) core.Observation {
	ctx, cancel := context.WithTimeout(ctx, r.options.CanaryTimeout)
	defer cancel()
	began := time.Now()
	obs := r.options.Canary.Probe(ctx, pod, model)
	obs.Pod, obs.Model, obs.Took = pod.ID, model, time.Since(began)
	return obs
}
