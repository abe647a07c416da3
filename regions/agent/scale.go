package agent

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/regions/agent/scale"
)

// scaleFacts collects the inputs of the autoscaling metrics.
func (a *Agent) scaleFacts(now time.Time, models []core.ModelStatus) *scale.Facts {
	a.clients.Forget(now)
	out, adapters := map[core.ModelName]core.MilliSlots{}, a.catalog.Load().Adapters
	var diverted, failover map[core.ModelName]core.MilliSlots
	var failoverContexts func(time.Time, core.ModelName) uint64
	if a.spill != nil {
		failoverContexts = a.spill.FailoverContexts
		diverted, failover = a.spill.Diverted(now), a.spill.Failover(now)
		for name, n := range a.spill.Out() {
			out[cmp.Or(adapters[name].Base, name)] += n
		}
	}
	lowOut := map[core.ModelName]core.MilliSlots{}
	if a.spill != nil && a.pool.UsesSpareCapacity(core.ClassLow) {
		for name, n := range a.spill.LowOut() {
			lowOut[cmp.Or(adapters[name].Base, name)] += n
		}
	}
	for name, n := range a.providers.Running() {
		name = a.names.table.Load().Canonical(name)
		out[cmp.Or(adapters[name].Base, name)] += core.Slots(n)
	}
	refused := a.proxy.Refused()
	return scale.NewFacts(now, a.foundAll(), a.withAwaited(models, refused), scale.Traffic{
		Refused: refused, SpilledIn: a.proxy.SpilledIn(), SpilledOut: out, Diverted: diverted, Failover: failover,
		FailoverContexts: failoverContexts,
		LowSpilledOut:    lowOut, PodSize: a.pool.PodSize, ContextPods: a.pool.ConversationPods, Previous: a.facts.Load(),
		Unwanted: a.catalog.Load().unwanted,
	})
}

// withAwaited adds the models for which clients wait although no region lists them: those that have left with their last
// pod, perhaps before this agent started. Only their demand brings a pod back.
func (a *Agent) withAwaited(models []core.ModelStatus, refused map[core.ModelName]int) []core.ModelStatus {
	if a.spill == nil {
		return models
	}
	table := a.names.table.Load()
	queued, low := a.proxy.Queued()
	awaited := map[core.ModelName]core.ModelStatus{}
	for name, n := range queued {
		e := table.Model(name)
		isListed := e != nil && len(e.Holders) > 0
		if isListed || n+refused[name] == 0 {
			continue
		}
		base := cmp.Or(table.BaseOf(name), name)
		if roster.FindEntry(models, base) == nil {
			m := awaited[base]
			awaited[base] = core.ModelStatus{Name: base, Queued: m.Queued + uint32(n), LowQueued: m.LowQueued + uint32(low[name])}
		}
	}
	return slices.AppendSeq(slices.Clip(models), maps.Values(awaited))
}

// foundAll reports whether every discovery source has emitted a pod set, even
// an empty one.
func (a *Agent) foundAll() bool {
	a.podsMu.Lock()
	defer a.podsMu.Unlock()
	return a.pods.Complete()
}
