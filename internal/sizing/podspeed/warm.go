package podspeed

import (
	"slices"
	"time"
)

const (
	// Caches are warm while they have held warmShare of the prompt tokens of about the latest recentRuns requests.
	warmShare  = 0.8
	recentRuns = 30

	// mostlyCached is the cached share from which a load is judged by warm caches alone. It is far enough above warmShare
	// that the load's own misses count.
	mostlyCached = 0.9
)

// warmHistory holds what pods have shown while their caches were warm. Pods that serve long conversations are fullest while
// they read them all again, as after a restart, so those times would otherwise stand for every high level of load.
type warmHistory struct {
	Levels []level `json:"levels,omitempty"`
	// Prompt and Cached are moving averages of the latest requests' tokens.
	Prompt float64 `json:"prompt"`
	Cached float64 `json:"cached"`
}

func (w *warmHistory) add(now time.Time, runs []Run) {
	var warm []Run
	for _, r := range slices.SortedStableFunc(slices.Values(runs), func(a, b Run) int { return a.Ended.Compare(b.Ended) }) {
		if w.Cached > warmShare*w.Prompt { // without this request, so that a miss does not exclude itself
			warm = append(warm, r)
		}
		w.Prompt += (r.Prompt - w.Prompt) / recentRuns
		w.Cached += (r.Cached - w.Cached) / recentRuns
	}
	w.Levels = addRuns(w.Levels, now, warm)
}

// FitCached is like [History.Fit], for a load of whose prompt tokens the given share is cached.
func (h *History) FitCached(slots, share float64) (Fit, bool) {
	if share >= mostlyCached {
		warm := History{Levels: h.Warm.Levels}
		if fit, ok := warm.Fit(slots); ok {
			return fit, true
		}
	}
	return h.Fit(slots)
}
