package agent

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/probe"
)

// This file connects [sleepers] to the components that send requests of their own to pods.

var errMaySleep = errors.New("no canary was sent, because the pod may be asleep or starting")

// letSleep changes the probes so that they leave sleeping pods alone.
func (a *Agent) letSleep(probes *probe.Options) {
	a.sleepers = &sleepers{}
	probes.Round = a.checkUnlessAsleep
	for i, work := range probes.After {
		probes.After[i] = func(ctx context.Context, pod core.PodID) {
			if a.sleepers.phase(pod) != asleep {
				work(ctx, pod)
			}
		}
	}
	a.canary.generate = func(ctx context.Context, pod core.Pod, model core.ModelName, text string) (core.ObservationKind, error) {
		if a.sleepers.phase(pod.ID) != awake {
			return 0, errMaySleep
		}
		return a.inventory.Canary(ctx, pod, model, text)
	}
}

// checkUnlessAsleep is a round of checks on a pod that may sleep.
func (a *Agent) checkUnlessAsleep(ctx context.Context, pod core.Pod, report func(core.ModelName, core.ObservationKind)) {
	d := demandOnPod{running: a.requestsOn(pod.ID) > 0, queued: a.hasQueued(&pod)}
	a.sleepers.update(pod.ID, func(s sleeper) sleeper { return s.advance(a.opts.Now(), d) })
	if a.sleepers.phase(pod.ID) == asleep {
		a.inventory.Presume(pod, report)
		return
	}
	var passed atomic.Bool
	a.inventory.Check(ctx, pod, func(model core.ModelName, observed core.ObservationKind) {
		if observed == core.SawReady {
			passed.Store(true)
		}
		report(model, observed)
	})
	a.sleepers.update(pod.ID, func(s sleeper) sleeper { return s.afterCheck(a.opts.Now(), passed.Load()) })
}

// hasQueued reports whether requests that a pod might serve are queued, or were just turned away.
func (a *Agent) hasQueued(pod *core.Pod) bool {
	refused := a.local.Queue.Refused()
	isQueued := func(name core.ModelName) bool { return a.local.Queue.WaitingFor(name)+refused[name] > 0 }
	if len(pod.Models) == 0 {
		return slices.ContainsFunc(a.models(), isQueued)
	}
	return slices.ContainsFunc(pod.Models, func(m core.PodModel) bool { return isQueued(m.Name) })
}

// observe implements proxy.Options.Observe.
func (a *Agent) observe(obs core.Observation) {
	if obs.Kind == core.SawServed {
		a.sleepers.record(a.opts.Now, obs.Pod, sleeper.afterOutput)
	} else {
		a.sleepers.record(a.opts.Now, obs.Pod, sleeper.wake)
	}
	a.runner.Observe(obs)
}

// checkPod implements proxy.Options.Check.
func (a *Agent) checkPod(ctx context.Context, pod core.PodID) {
	a.sleepers.record(a.opts.Now, pod, sleeper.wake)
	a.runner.Check(ctx, pod)
}
