package agent

import (
	"cmp"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/scale"
)

// scaleFacts collects the inputs of the demand metric. It ignores requests for
// models that the region does not have, since more local pods would not serve
// them.
func (a *Agent) scaleFacts(now time.Time, models []regions.ModelStatus) *scale.Facts {
	a.clients.Forget(now)
	in, refused := a.proxy.SpilledIn(), a.proxy.Refused()
	out, adapters := map[regions.ModelName]regions.MilliSlots{}, a.catalog.Load().Adapters
	if a.spill != nil {
		for name, n := range a.spill.Out() {
			out[cmp.Or(adapters[name].Base, name)] += n
		}
	}
	f := &scale.Facts{At: now, Complete: a.foundAll()}
	for _, m := range models {
		f.Models = append(f.Models, scale.Model{
			Name: m.Name, InFlight: m.InFlight, Queued: m.Queued,
			Refused: uint32(refused[m.Name]), SpilledOut: out[m.Name], SpilledIn: uint32(max(0, in[m.Name])),
		})
	}
	return f
}

// foundAll reports whether every discovery source has emitted a pod set, even
// an empty one.
func (a *Agent) foundAll() bool {
	a.podsMu.Lock()
	defer a.podsMu.Unlock()
	return a.pods.Complete()
}
