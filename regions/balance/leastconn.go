package balance

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// LeastConnections chooses the pod with the lowest load after adding the
// request. Ties go to the least recently used pod, so idle pods take turns.
//
// Load is in-flight requests per slot, for the whole pod or for the requested
// model, whichever is higher: a pod with 8 slots for each of two models cannot
// run a ninth request for one just because the other is idle. Including the new
// request favors the larger of two idle pods, and spares a warming pod until
// the others fill up.
//
// Load is weighted by relative latency. A pod three times slower than the
// others is filled to a third of their level.
type LeastConnections struct{}

// Select implements [Selector].
func (LeastConnections) Select(_ time.Time, _ regions.Request, among []Candidate) int {
	best := 0
	bn, bd := load(&among[0])
	for i := 1; i < len(among); i++ {
		n, d := load(&among[i])
		switch c := compareFractions(n, d, bn, bd); {
		case c < 0, c == 0 && older(&among[i], &among[best]):
			best, bn, bd = i, n, d
		}
	}
	return best
}

// load returns a candidate's load with one more request, as a fraction.
func load(c *Candidate) (requests, slots int64) {
	requests, slots = int64(c.InFlight)+1, int64(c.Slots)
	if n, d := int64(c.ModelInFlight)+1, int64(c.ModelSlots); compareFractions(n, d, requests, slots) > 0 {
		requests, slots = n, d
	}
	if c.Pace > 0 {
		requests *= int64(c.Pace)
	} else {
		requests *= int64(regions.Whole)
	}
	return requests, slots
}

// compareFractions compares by cross-multiplication. Latency-weighted requests
// and milli-slots are each below 2^31, so the products cannot overflow.
func compareFractions(an, ad, bn, bd int64) int {
	switch l, r := an*bd, bn*ad; {
	case l < r:
		return -1
	case l > r:
		return 1
	default:
		return 0
	}
}
