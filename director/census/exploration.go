package census

import "time"

// enoughTime is after which time no more scouts are expected at a region.
const enoughTime = time.Hour

// tries notes since when scouts are sent over a way, given from how many of the cell requests come now. Once
// their cell has followed them nobody could tell any more, and they go on speaking for it.
func (w *way) tries(now time.Time, active int) {
	switch {
	case w.scouts == 0:
		w.since = time.Time{}
	case w.since.IsZero() && w.sent(active):
		w.since = now
	}
}

// sent reports whether scouts are at a region because they are sent there: most of those from which requests
// come now, or far more of all who are there than by chance, of whom one in 64 is a scout.
func (w *way) sent(active int) bool { return 2*w.scouts >= active || 8*w.scouts >= w.there }

// tried reports whether a cell's scouts have been at a region: enough of them, or for so long that no more
// will come, since most of their resolvers do not say for whom they ask.
func (w *way) tried(now time.Time) bool {
	return !w.since.IsZero() && (w.scouts >= blocks || now.Sub(w.since) > enoughTime)
}

// speak reports whether the scouts speak for their cell, whom nobody has chosen: not if they are too few, or
// have come for reasons of their own.
func (w *way) speak() bool { return !w.since.IsZero() && w.spoken.of >= blocks }
