package director

import (
	"math"

	"github.com/rhumb-lb/rhumb/regions"
)

// Load shedding parameters.
const (
	// shedWithin is the width of the ramp: the range of excess load over which a region's share of new clients falls to
	// zero. Its unit is the standard deviation of a full region's load, which is the square root of its slots. The ramp
	// is quadratic, because overreacting to a small excess causes oscillation. The width was tuned on a region of 144
	// slots, where it spans 22 percentage points of utilization. With 15 points, plans changed more under steady load;
	// with 25, surges queued longer. shedMost caps the width, in millionths of capacity, for small regions. Without the
	// cap, the backlog after a region loses most of its pods lasts a third longer.
	shedWithin, shedMost = 2.65, 300_000

	// shedSlots is the smallest capacity that sheds from its target load. In smaller regions moving even one resolver's
	// clients shifts too much of the load, so they begin one standard deviation later, when they have a queue.
	shedSlots = 40

	// shedGain is how many times its excess a region may shed beyond that excess, at a service time of TurnEvery.
	// That is above the whole ramp. It falls with the square of the service time. With 2, shares swing less under steady
	// load, but surges queue longer.
	shedGain = 5
)

// admitFractions returns the fraction of each region's capacity offered to new clients, in
// millionths. The fraction falls once a region's utilization exceeds both the target and the tier's average.
// Capacity in hold-down is left out of that average, so the other regions fill up instead of shedding clients to
// each other.
//
// The solver assumes that load is steady and known. Shedding corrects, within one TTL, the cases where it is not:
// surges, backlogs after GPU loss, and clients that ignore DNS. The DNS provider NS1 uses a similar ramp, but also
// sheds when all regions are equally full.
func (p *planner) admitFractions(all []Supply, best Tier, aside []regions.Permille) []int64 {
	var load, capacity int64
	for i, have := range all {
		if have.Tier != best {
			continue
		}
		load += int64(have.Lasting)
		capacity += mulDiv(int64(have.Capacity), int64(regions.Whole-aside[i]), int64(regions.Whole))
	}
	from := max(supplyTarget, mulDiv(load, million, max(1, capacity)))
	out := make([]int64, len(all))
	for i, have := range all {
		// A region whose health is in doubt already gets fewer clients, and is no fuller for it.
		if confidence := p.places[i].Verdict.Confidence; confidence > 0 && !p.in.Undamped {
			have.Capacity = have.Capacity * regions.MilliSlots(regions.Whole) / regions.MilliSlots(confidence)
		}
		out[i] = million - p.shedFraction(&have, from)
	}
	return out
}

// shedFraction returns the share of new clients that a region sheds, in millionths, if its utilization should be
// target.
func (p *planner) shedFraction(have *Supply, target int64) int64 {
	isSmall := have.Capacity < regions.Slots(shedSlots)
	if p.in.Settled || have.Capacity <= 0 || isSmall && p.in.Undamped {
		return 0
	}
	sigma := math.Sqrt(float64(have.Capacity) / float64(regions.Slots(1)))
	from, load := target, have.Lasting
	if isSmall {
		from, load = target+int64(million/sigma), min(have.Lasting, have.Load) // Lasting outlasts the queue
	}
	full := mulDiv(int64(load), million, int64(have.Capacity))
	within := min(shedMost, int64(shedWithin*million/sigma))
	over := min(million, mulDiv(max(0, full-from), million, max(1, within)))
	shed := over * over / million
	if p.in.Undamped {
		return shed
	}
	return min(shed, mostShed(full, target, have.Residence))
}

// mostShed returns the largest share of new clients that a region sheds, in millionths, when its utilization is full
// and should be target. A region with short requests empties as soon as clients move, so it would swing between idle
// and overloaded if it shed much more than its excess. Long requests keep their slots, and call for more.
func mostShed(full, target int64, residence regions.Micros) int64 {
	if residence <= 0 {
		return million
	}
	excess := mulDiv(max(0, full-target), million, max(1, full))
	turns := mulDiv(int64(residence), million, TurnEvery.Microseconds())
	return excess + mulDiv(shedGain*excess, mulDiv(turns, turns, million), million)
}
