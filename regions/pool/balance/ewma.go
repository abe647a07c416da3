package balance

import (
	"math/rand/v2"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// PeakEWMA picks two random pods and chooses the cheaper. Cost is the peak-sensitive moving average
// of time to first byte, multiplied by requests per slot. Finagle's PeakEwma, the model for this
// algorithm, uses total response time instead, but for a stream that would mostly measure the
// length of the output.
type PeakEWMA struct{ rng *rand.Rand }

// NewPeakEWMA makes a selector that draws from rng.
func NewPeakEWMA(rng *rand.Rand) *PeakEWMA { return &PeakEWMA{rng} }

// unknownCost is the cost of a pod that has requests but no latency sample. It
// exceeds any real cost, so the pod is avoided until its first response.
const unknownCost = 1e12

// Select implements [Selector].
func (p *PeakEWMA) Select(now time.Time, _ core.Query, among []Candidate) int {
	if len(among) == 1 {
		return 0
	}
	i := p.rng.IntN(len(among))
	j := p.rng.IntN(len(among) - 1)
	if j >= i {
		j++
	}
	a, b := expectedCost(now, &among[i]), expectedCost(now, &among[j])
	if b < a || a == b && older(&among[j], &among[i]) {
		return j
	}
	return i
}

// expectedCost returns a candidate's cost with one more request.
func expectedCost(now time.Time, c *Candidate) float64 {
	n, d := int64(c.InFlight), int64(c.Slots)
	cost := c.Record.peak(now)
	if cost == 0 && n > 0 {
		cost = unknownCost
	}
	return cost * float64(n+1) / float64(d)
}
