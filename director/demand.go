package director

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Sane reports that no count is below zero, and no part more than the whole.
func (d Demand) Sane() bool {
	ok := true
	for _, n := range d.Mix {
		ok = ok && n >= 0
	}
	for _, cells := range d.Cells {
		for _, n := range cells {
			ok = ok && n >= 0
		}
	}
	for _, part := range d.Hosts {
		ok = ok && part >= 0 && part <= million
	}
	return ok
}

// priorDecisions is how many measured decisions the prior (where the world's
// internet users live) is worth. After a few hundred decisions the measurement
// rules; with none the prior keeps the split defined.
const priorDecisions = 20

// spread gives each cell its part of a model's total load, in proportion to
// where it was decided from of late and, while that is little, to where people
// live. Amounts are at least a milli-slot so that every cell has fractions.
func (d Demand) spread(model regions.ModelName, cells []regions.Cell, total regions.MilliSlots) []microSlots {
	var people int64
	for _, c := range cells {
		people += c.Weight
	}
	people = max(1, people)
	measured := d.Cells[model]
	// Weights are in millionths of a decision, so that small countries round to
	// something.
	const unit = 1_000_000
	weights := make([]int64, len(cells))
	most := math.MaxInt64 / unit / int64(len(cells)+priorDecisions) // what an agent makes up can be added, too
	var sum int64
	for i, c := range cells {
		weights[i] = min(measured[c.ID], most)*unit + mulDiv(c.Weight, priorDecisions*unit, people)
		sum += weights[i]
	}
	out := make([]microSlots, len(cells))
	for i, w := range weights {
		out[i] = max(micro(1), microSlots(mulDiv(int64(micro(total)), w, max(1, sum))))
	}
	return out
}

// leastMix is how many arrivals there must be before the apex follows their
// mix. Below a hundred the share of a model with 10 % is known to within 6
// points at best, and a single request would move the whole zone.
const leastMix = 100

// A region must have the common models to stand for the apex, while another
// region has them all. A model becomes common above commonAbove and stays so
// until it is below commonBelow: about a tenth, with a band that a share which
// wavers there does not cross at every plan, since each crossing moves whole
// continents.
const (
	commonAbove regions.Permille = 120
	commonBelow regions.Permille = 80
)

// common lists the models that the apex follows, in order, given those that it
// followed before; while too little was measured these stay.
func (d Demand) common(before []regions.ModelName) []regions.ModelName {
	var total int64
	for _, n := range d.Mix {
		total += n
	}
	if total < leastMix {
		return before
	}
	var out []regions.ModelName
	for m, n := range d.Mix {
		bar := commonAbove
		if slices.Contains(before, m) {
			bar = commonBelow
		}
		if mulDiv(n, int64(regions.Whole), total) >= int64(bar) {
			out = append(out, m)
		}
	}
	slices.Sort(out)
	return out
}

// Landing is what part of a model's requests the plans so far should have brought to a
// region by now, in millionths. It follows them as clients do: their answers end within a
// TTL, and what is counted of them fades.
type Landing struct {
	Region  regions.ID
	Model   regions.ModelName
	Follows int64 // who was sent there and had time to come
	Landed  int64 // the same as regions count it
	Fit     bool  // the region was among those that clients were sent to
}

func (l Landing) compare(m Landing) int {
	return cmp.Or(cmp.Compare(l.Region, m.Region), cmp.Compare(l.Model, m.Model))
}

const (
	million = 1_000_000

	// countedFor is the mean time for which an arrival counts: regions halve them each 20 s.
	countedFor = 29 * time.Second

	// fewStrays are left aside, in standard deviations of what chance makes of as many
	// requests: without, each plan would follow the dice.
	fewStrays = 2
)

// land has a time pass since the plan that gave a region a share of the requests.
func (l Landing) land(share int64, passed, ttl time.Duration) Landing {
	step := func(from, to int64, over time.Duration) int64 {
		return from + int64(float64(to-from)*(1-math.Exp(-passed.Seconds()/over.Seconds())))
	}
	l.Landed = step(l.Landed, l.Follows, countedFor)
	l.Follows = step(l.Follows, share, ttl)
	return l
}

// strays are what part of a model's requests comes to each region beside those that are sent
// there, in millionths; less than none where fewer come. They are clients of caches that ask
// from elsewhere, or that never ask again: no row of their cells moves them.
func strays(came map[regions.ID]int64, all []Place, landed func(regions.ID) int64) []int64 {
	out := make([]int64, len(all))
	var sum int64
	for i := range all {
		sum += came[all[i].ID]
	}
	if sum <= 0 {
		return out
	}
	for i := range all {
		part := mulDiv(came[all[i].ID], million, sum)
		off := part - landed(all[i].ID)
		chance := int64(fewStrays * math.Sqrt(float64(part)*float64(million-part)/float64(sum)))
		out[i] = max(0, off-chance) + min(0, off+chance)
	}
	return out
}

func landingOf(all []Landing, id regions.ID, m regions.ModelName) (Landing, bool) {
	i, ok := slices.BinarySearchFunc(all, Landing{Region: id, Model: m}, Landing.compare)
	if !ok {
		return Landing{Region: id, Model: m}, false
	}
	return all[i], true
}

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
