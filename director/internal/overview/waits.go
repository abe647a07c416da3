package overview

import (
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/overload"
)

// waits sums the times to first token of a region's agents, in milliseconds.
type waits struct{ sum, samples float64 }

// SetWaits replaces the measured times to first token by those in the agents' latest reports.
func (r *Recorder) SetWaits(reports []overload.Report) {
	all := map[seriesKey]waits{}
	for _, report := range reports {
		for _, m := range report.Models {
			key, n := seriesKey{core.RegionID(report.Region), core.ModelName(m.Name)}, float64(m.Samples)
			all[key] = waits{all[key].sum + n*m.TTFT, all[key].samples + n}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waits = all
}

// clientTTFTLocked returns the measured time to first token, with queue time. It returns the estimate if no response has
// begun lately, or if the agents are too old to measure it.
func (r *Recorder) clientTTFTLocked(key seriesKey, estimate float64) float64 {
	if w := r.waits[key]; w.samples > 0 {
		return round(w.sum / w.samples)
	}
	return round(estimate)
}
