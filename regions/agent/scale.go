package agent

import (
	"cmp"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/scale"
)

// scaleFacts collects the inputs of the autoscaling metrics.
func (a *Agent) scaleFacts(now time.Time, models []regions.ModelStatus) *scale.Facts {
	a.clients.Forget(now)
	out, adapters := map[regions.ModelName]regions.MilliSlots{}, a.catalog.Load().Adapters
	var diverted, failover map[regions.ModelName]regions.MilliSlots
	if a.spill != nil {
		diverted, failover = a.spill.Diverted(now), a.spill.Failover(now)
		for name, n := range a.spill.Out() {
			out[cmp.Or(adapters[name].Base, name)] += n
		}
	}
	lowOut := map[regions.ModelName]regions.MilliSlots{}
	if a.spill != nil && a.pool.Yields(regions.ClassLow) {
		for name, n := range a.spill.LowOut() {
			lowOut[cmp.Or(adapters[name].Base, name)] += n
		}
	}
	for name, n := range a.providers.Running() {
		name = a.names.table.Load().Canonical(name)
		out[cmp.Or(adapters[name].Base, name)] += regions.Slots(n)
	}
	return scale.NewFacts(now, a.foundAll(), models, scale.Traffic{
		Refused: a.proxy.Refused(), SpilledIn: a.proxy.SpilledIn(), SpilledOut: out, Diverted: diverted, Failover: failover,
		LowSpilledOut: lowOut, PodSize: a.pool.PodSize, Previous: a.facts.Load(),
	})
}

// foundAll reports whether every discovery source has emitted a pod set, even
// an empty one.
func (a *Agent) foundAll() bool {
	a.podsMu.Lock()
	defer a.podsMu.Unlock()
	return a.pods.Complete()
}
