// Package size scales drills down to run live on small machines.
package size

import (
	"fmt"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/simulations"
)

// maxStreams is the number of concurrent streams that two cores can run without distorting the
// results. Each stream passes about 45 events per second through a pod, a gateway and a client. The
// limit leaves a margin below 110 streams, at which a small VM was 96% busy and the time to first
// token rose by a third of a second.
const maxStreams = 70

// Affordable returns the default scale factor for a live run: the largest, up to 1, at which two
// cores can carry the drill's concurrent streams.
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
	const busy = 0.5 // assumed slot utilization
	return min(1, math.Round(100*maxStreams/busy/slots)/100)
}

// Scaled returns a copy of d with slots per pod, clients and load multiplied by a factor. This
// preserves utilization and per-client rates. Pod counts are unchanged, because faults refer to
// them.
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
		out.Load[i].Rate *= by // Fill needs no change, because it is a fraction of the scaled slots
	}
	out.Clients.Prefixes = max(1, int(math.Round(float64(d.Clients.Prefixes)*by)))
	return &out, nil
}
