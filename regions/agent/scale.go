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
	traffic, adapters := a.local.Traffic(now), a.catalog.Load().Adapters
	byBase := func(load map[core.ModelName]core.MilliSlots) map[core.ModelName]core.MilliSlots {
		out := map[core.ModelName]core.MilliSlots{}
		for name, n := range load {
			out[cmp.Or(adapters[name].Base, name)] += n
		}
		return out
	}
	traffic.SpilledOut, traffic.LowSpilledOut = byBase(traffic.SpilledOut), byBase(traffic.LowSpilledOut)
	for name, n := range a.providers.Running() {
		name = a.names.table.Load().Canonical(name)
		traffic.SpilledOut[cmp.Or(adapters[name].Base, name)] += core.Slots(n)
	}
	traffic.Previous, traffic.Unwanted = a.facts.Load(), a.catalog.Load().unwanted
	return scale.NewFacts(now, a.foundAll(), a.withAwaited(models, traffic.Refused), traffic)
}

// withAwaited adds the models for which clients wait although no region lists them: those that have left with their last
// pod, perhaps before this agent started. Only their demand brings a pod back.
func (a *Agent) withAwaited(models []core.ModelStatus, refused map[core.ModelName]int) []core.ModelStatus {
	if a.spill == nil {
		return models
	}
	table := a.names.table.Load()
	queued, low := a.local.Queue.Queued()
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
