// Package size makes drills smaller, for machines that can't play them whole.
package size

import (
	"fmt"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/simulations"
)

// afford is how many sequences at once a machine of two cores plays without the drill's
// measuring the machine: each is a stream through a pod, a gateway and a client, of about
// 45 events a second. With 110 a small virtual machine's processors were 96 % busy, and every
// first byte a third of a second late.
const afford = 70

// Affordable is the factor at which a drill is played unless one is asked for: as large as this
// machine affords, at most 1.
func Affordable(d *simulations.Drill) float64 {
	slots := 0.0
	for i := range d.World.Regions {
		for _, m := range d.World.Regions[i].Models {
			slots += float64(m.Pods * m.Slots)
		}
	}
	if slots == 0 {
		return 1
	}
	const busy = 0.5 // share of slots that hold something, about
	return min(1, math.Round(100*afford/busy/slots)/100)
}

// Scaled is a drill with so many times the slots to a pod, the clients and the load, so
// that load over slots, and each client's requests, are what they were. The number of pods
// stays, since faults strike so many of them.
func Scaled(d *simulations.Drill, by float64) (*simulations.Drill, error) {
	if !(by > 0 && by <= 1) {
		return nil, fmt.Errorf("scale must be above 0 and at most 1, got %v", by)
	}
	out := *d
	out.World.Regions = slices.Clone(d.World.Regions)
	for i := range out.World.Regions {
		r := &out.World.Regions[i]
		r.Models = slices.Clone(r.Models)
		for k := range r.Models {
			r.Models[k].Slots = max(1, int(math.Round(float64(r.Models[k].Slots)*by)))
		}
	}
	out.Load = slices.Clone(d.Load)
	for i := range out.Load {
		out.Load[i].Rate *= by // a load by its fill goes with the slots
	}
	out.Clients.Prefixes = max(1, int(math.Round(float64(d.Clients.Prefixes)*by)))
	return &out, nil
}
