package director

import (
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// pace is how much a slot of each region gets done beside one of the middle region, whose
// pace is 1000. By it load and capacity of all regions become alike: what one slot of a slow
// GPU has in flight is little for a fast one.
type pace []regions.Permille

const (
	// alike is by how much residences differ without saying anything of the regions' pace,
	// and unlike from when on they are what they are, in thousandths: clients of one continent
	// ask for longer answers than those of another, and a full batch takes a third longer
	// than one that is not. In between the difference grows to what it is, so that nothing
	// jumps.
	alike, unlike = 1300, 2000

	// mostPace bounds what is believed. Between the slowest and the fastest GPU that is in use
	// for a model it is about ten.
	mostPace = 10
)

// paceOf compares the residences of a tier's regions.
func paceOf(all []Supply, best Tier) pace {
	known := make([]regions.Micros, 0, len(all))
	for _, have := range all {
		if have.Tier == best && have.Residence > 0 {
			known = append(known, have.Residence)
		}
	}
	out := make(pace, len(all))
	for i := range out {
		out[i] = regions.Whole
	}
	if len(known) < 2 {
		return out
	}
	slices.Sort(known)
	middle := known[(len(known)-1)/2]
	for i, have := range all {
		if have.Residence > 0 {
			out[i] = paceBeside(have.Residence, middle)
		}
	}
	return out
}

// paceBeside is that of a region beside the middle one.
func paceBeside(residence, middle regions.Micros) regions.Permille {
	const whole = int64(regions.Whole)
	times := mulDiv(int64(max(residence, middle)), whole, int64(min(residence, middle)))
	switch {
	case times <= alike:
		times = whole
	case times < unlike:
		times = whole + mulDiv(times-alike, unlike-whole, unlike-alike)
	}
	times = min(times, mostPace*whole)
	if residence > middle {
		times = whole * whole / times
	}
	return regions.Permille(times)
}

// common is what an amount of a region's slots is in those of the middle region.
func (p pace) common(region int, own microSlots) microSlots {
	return microSlots(mulDiv(int64(own), int64(p[region]), int64(regions.Whole)))
}

// of is what an amount of the middle region's slots is in a region's own.
func (p pace) of(region int, common microSlots) microSlots {
	return microSlots(mulDiv(int64(common), int64(regions.Whole), int64(p[region])))
}
