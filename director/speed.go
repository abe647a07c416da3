package director

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// relativeSpeed is each region's per-slot throughput, where the median region is 1000. It makes load and capacity
// comparable between regions. It comes from service times and not from [core.Speed], because demand is counted in requests, and a
// slot serves fewer of them both on a slow GPU and if they are long.
type relativeSpeed []core.Permille

// relativeSpeeds compares each region's service time with the median of the best tier.
func relativeSpeeds(all []Supply, best Tier) relativeSpeed {
	known := make([]core.Micros, 0, len(all))
	for _, have := range all {
		if have.Tier == best && have.Residence > 0 {
			known = append(known, have.Residence)
		}
	}
	out := make(relativeSpeed, len(all))
	for i := range out {
		out[i] = core.Whole
	}
	if len(known) < 2 {
		return out
	}
	slices.Sort(known)
	middle := known[(len(known)-1)/2]
	for i, have := range all {
		if have.Residence > 0 {
			out[i] = speedVersusMedian(have.Residence, middle)
		}
	}
	return out
}

func speedVersusMedian(residence, middle core.Micros) core.Permille {
	const whole = int64(core.Whole)
	times := mulDiv(int64(max(residence, middle)), whole, int64(min(residence, middle)))
	switch {
	case times <= ignoredRatio:
		times = whole
	case times < fullRatio:
		times = whole + mulDiv(times-ignoredRatio, fullRatio-whole, fullRatio-ignoredRatio)
	}
	times = min(times, maxSpeedRatio*whole)
	if residence > middle {
		times = whole * whole / times
	}
	return core.Permille(times)
}

// normalize converts a region's slots to median-region slots.
func (p relativeSpeed) normalize(region int, own microSlots) microSlots {
	return microSlots(mulDiv(int64(own), int64(p[region]), int64(core.Whole)))
}

// denormalize converts median-region slots to a region's own.
func (p relativeSpeed) denormalize(region int, common microSlots) microSlots {
	return microSlots(mulDiv(int64(common), int64(core.Whole), int64(p[region])))
}
