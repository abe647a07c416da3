package cachedtokens

import (
	"math"
	"slices"
	"time"
)

// horizonSteps is the number of steps in which a cache's turnover is followed.
const horizonSteps = 16

// horizon finds the time before which an engine has evicted all text, because it has since read a whole cache of new text.
// The counters include other agents' requests.
type horizon struct {
	marks  []mark // oldest first
	passed time.Time
}

type mark struct {
	at     time.Time
	misses uint64
}

func (h *horizon) advance(now time.Time, e *Engine) {
	if e.Size <= 0 {
		*h = horizon{}
		return
	}
	size, misses := uint64(e.Size), e.Queries-min(e.Hits, e.Queries)
	for len(h.marks) > 0 && misses > h.marks[0].misses+size {
		h.passed = h.marks[0].at
		h.marks = slices.Delete(h.marks, 0, 1)
	}
	switch last := len(h.marks) - 1; {
	case last < 0, misses > h.marks[last].misses+size/horizonSteps:
		h.marks = append(h.marks, mark{now, misses})
	case misses == h.marks[last].misses:
		h.marks[last].at = now
	}
}

// maxAge returns the age of the oldest text that the cache may have.
func (h *horizon) maxAge(now time.Time) time.Duration {
	if h.passed.IsZero() {
		return math.MaxInt64
	}
	return now.Sub(h.passed)
}
