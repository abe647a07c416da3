package evict

import "github.com/rhumb-lb/rhumb/internal/core"

// SilentShare is the value of [core.ModelStatus.Failing] while a model's pods are silent. Directors of every release
// then send its clients elsewhere, but do not report it as failing.
const SilentShare = core.Whole - 1

// PeerHealth returns the health of a model in another region, which is the best that any of its agents reports.
func PeerHealth(fleet core.Snapshot, region core.RegionID, model core.ModelName) Health {
	best, reported := Unanswering, false
	for _, r := range fleet.Reports {
		if r.Status.Region != region {
			continue
		}
		m := r.Status.Model(model)
		switch {
		case m == nil:
			continue
		case m.Pods.Taking() == 0 && m.Pods.Draining == 0:
		case m.Failing >= SilentShare:
			best = min(best, Silent)
		default:
			best = Working
		}
		reported = true
	}
	if !reported {
		return Working
	}
	return best
}
