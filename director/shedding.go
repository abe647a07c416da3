package director

import (
	"math"

	"github.com/rhumb-lb/rhumb/regions"
)

// Load shedding parameters.
const (
	// shedWithin is from the load at which a region gets fewer new clients to that at which it gets none, in
	// standard deviations of what chance makes of a full region: its slots' square root. What it does without
	// grows with the square: whoever answers a little too much has clients go to and fro. The 144 slots for
	// which it was chosen have 22 points: within 15 plans at rest turned more, and within 25 crowds waited for
	// longer. shedMost bounds it, in millionths: who has lost most pods has a backlog, for a third longer without.
	shedWithin, shedMost = 2.65, 300_000

	// shedSlots is how many slots a region needs for it: in smaller ones the clients of one resolver
	// are too much or nothing.
	shedSlots = 40
)

// open is which part of each region's capacity is for new clients, in millionths: all of it up
// to the target or, if that is more, to what the tier's regions have together; from there on less.
// Those that stand aside are left out of that: others are to be fuller instead of sending clients to
// and fro between them.
//
// The split is right for a load that stays and is known. This mends, within a TTL, what it can't
// know: a crowd that has just come, a backlog from before GPUs were lost, clients that follow no
// answer. NS1 sheds load by such a ramp, too, but wherever all are as full.
func (p *planner) open(all []Supply, best Tier, aside []regions.Permille) []int64 {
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
		full := mulDiv(int64(have.Lasting), million, max(1, int64(have.Capacity)))
		if out[i] = million; !p.in.Settled && have.Capacity >= regions.Slots(shedSlots) {
			within := min(shedMost, int64(shedWithin*million/math.Sqrt(float64(have.Capacity)/float64(regions.Slots(1)))))
			over := min(million, mulDiv(max(0, full-from), million, max(1, within)))
			out[i] -= over * over / million
		}
	}
	return out
}
