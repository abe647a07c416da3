package balance

import (
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Lanes classifies the pods with the most in-flight requests per slot as hot and the others as
// cold, and chooses the fastest cold pod. It follows Prequal (Wydrowski et al., 2024), but
// considers every pod, whereas Prequal samples a few out of thousands.
//
// A pod's speed is its median time to first byte at about its current load. New
// requests count immediately, so a fast pod turns hot before it is overloaded.
type Lanes struct{ loads []float64 }

// hotQuantile is the load quantile above which a pod is hot: 2^-0.25, the middle of the range that
// the Prequal paper recommends.
const hotQuantile = 0.84

// NewLanes makes a selector for one pool.
func NewLanes() *Lanes { return &Lanes{} }

// Select implements [Selector].
func (l *Lanes) Select(now time.Time, _ core.Query, among []Candidate) int {
	l.loads = l.loads[:0]
	for i := range among {
		l.loads = append(l.loads, relativeLoad(&among[i]))
	}
	slices.Sort(l.loads)
	theta := l.loads[int(hotQuantile*float64(len(l.loads)-1))]
	best, least := -1, core.Permille(math.MaxInt32)
	for i := range among {
		c := &among[i]
		if relativeLoad(c) > theta {
			continue
		}
		pace := pace(now, c)
		if best < 0 || pace < least || pace == least && lessLoaded(c, &among[best]) {
			best, least = i, pace
		}
	}
	return best // always set, since theta is one candidate's load
}

// relativeLoad returns a candidate's in-flight requests per slot.
func relativeLoad(c *Candidate) float64 {
	return max(float64(c.InFlight)/float64(c.Slots), float64(c.ModelInFlight)/float64(c.ModelSlots))
}

// pace returns a candidate's expected time to first byte relative to the pool.
// A pod without samples ranks best while idle, and worst while its first
// request is pending.
func pace(now time.Time, c *Candidate) core.Permille {
	if pace, known := c.Record.paceAt(now, c.ModelInFlight); known {
		return pace
	}
	if c.InFlight == 0 {
		return 0
	}
	return math.MaxInt32
}

// lessLoaded breaks a tie between two equally fast candidates.
func lessLoaded(a, b *Candidate) bool {
	x, y := relativeLoad(a), relativeLoad(b)
	return x < y || x == y && older(a, b)
}
