package clientstats

import "time"

// explorationTimeout is how long to wait for exploration prefixes to reach a region. These are the
// client prefixes that directors send to a region only to measure the RTT.
const explorationTimeout = time.Hour

// trackExploration records when exploration of the path began, given the cell's number of active
// exploration prefixes. This must be recorded as it happens: once the whole cell uses the region, the counts no
// longer show that exploration took place.
func (w *pathStats) trackExploration(now time.Time, active int) {
	switch {
	case w.scouts == 0:
		w.since = time.Time{}
	case w.since.IsZero() && w.isExploring(active):
		w.since = now
	}
}

// isExploring reports whether exploration prefixes are being steered to the region: at least half of the active ones
// are there, or they make up at least 1 in 8 of the networks there, far more than their natural share of 1 in 64.
func (w *pathStats) isExploring(active int) bool {
	return 2*w.scouts >= active || 8*w.scouts >= w.networks
}

// explored reports whether exploration is complete: enough prefixes arrived, or it timed out because their
// resolvers send no client subnet.
func (w *pathStats) explored(now time.Time) bool {
	return !w.since.IsZero() && (w.scouts >= minBlocks || now.Sub(w.since) > explorationTimeout)
}

// representative reports whether the exploration prefixes are a fair sample of the cell: enough of
// them were measured, and they reached the region because a director steered them there.
func (w *pathStats) representative() bool {
	return !w.since.IsZero() && w.exploration.count >= minBlocks
}
