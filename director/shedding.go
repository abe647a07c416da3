package director

import (
	"math"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// admitFractions returns the fraction of each region's capacity offered to new clients, in
// millionths. The fraction falls once a region's utilization exceeds both the target and the tier's average.
// Capacity in hold-down is left out of that average, so the other regions fill up instead of shedding clients to
// each other.
//
// The solver assumes that load is steady and known. Shedding corrects, within one TTL, the cases where it is not:
// surges, backlogs after GPU loss, and clients that ignore DNS. The DNS provider NS1 uses a similar ramp, but also
// sheds when all regions are equally full.
func (p *planner) admitFractions(all []Supply, best Tier, aside []core.Permille) []int64 {
	var load, capacity int64
	for i, have := range all {
		if have.Tier != best {
			continue
		}
		load += int64(have.Lasting - have.lull)
		capacity += mulDiv(int64(have.Capacity), int64(core.Whole-aside[i]), int64(core.Whole))
	}
	from := max(supplyTarget, mulDiv(load, million, max(1, capacity)))
	out := make([]int64, len(all))
	for i, have := range all {
		// A region whose health is in doubt already gets fewer clients, and is no fuller for it.
		if confidence := p.places[i].Verdict.Confidence; confidence > 0 {
			have.Capacity = have.Capacity * core.MilliSlots(core.Whole) / core.MilliSlots(confidence)
		}
		out[i] = million - p.shedFraction(&have, from)
	}
	return out
}

// shedFraction returns the share of new clients that a region sheds, in millionths, if its utilization should be
// target.
func (p *planner) shedFraction(have *Supply, target int64) int64 {
	if p.in.Settled || have.Capacity <= 0 {
		return 0
	}
	sigma := math.Sqrt(float64(have.Capacity) / float64(core.Slots(1)))
	from := target
	load := min(have.Lasting-have.lull, have.Load+loadSigma(have.Capacity)) // a region that has emptied sheds nothing
	if have.Capacity < core.Slots(shedSlots) {
		from, load = target+int64(million/sigma), min(load, have.Load) // Lasting outlasts the queue
	}
	full := mulDiv(int64(load), million, int64(have.Capacity))
	within := min(shedMost, int64(shedWithin*million/sigma))
	over := min(million, mulDiv(max(0, full-from), million, max(1, within)))
	shed := over * over / million
	return min(shed, mostShed(full, target, have.Residence))
}

// mostShed returns the largest share of new clients that a region sheds, in millionths, when its utilization is full
// and should be target. A region with short requests empties as soon as clients move, so it would swing between idle
// and overloaded if it shed much more than its excess. Long requests keep their slots, and call for more.
func mostShed(full, target int64, residence core.Micros) int64 {
	if residence <= 0 {
		return million
	}
	excess := mulDiv(max(0, full-target), million, max(1, full))
	turns := mulDiv(int64(residence), million, TurnEvery.Microseconds())
	return excess + mulDiv(shedGain*excess, mulDiv(turns, turns, million), million)
}
