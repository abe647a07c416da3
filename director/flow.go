package director

import (
	"math"
	"math/bits"
	"slices"
	"sort"

	"github.com/rhumb-lb/rhumb/director/market"
	"github.com/rhumb-lb/rhumb/regions"
)

// supplyTarget is the share of a region's capacity that the plan fills before it
// spills: below it queues are short whatever the arrivals' burstiness, and what
// is left takes the load that moves when a region fails.
const supplyTarget = 850_000 // millionths

// microSlots are thousandths of a milli-slot: fine enough to split what a cell
// with hardly any demand has over many regions.
type microSlots int64

func micro(m regions.MilliSlots) microSlots    { return microSlots(m) * 1000 }
func (m microSlots) milli() regions.MilliSlots { return regions.MilliSlots(m / 1000) }

// part is so many millionths of an amount, rounded up.
func (m microSlots) part(millionths int64) microSlots {
	x := mulDiv(int64(m), millionths, million)
	if int64(m)%million*(millionths%million)%million > 0 {
		x++
	}
	return microSlots(x)
}

// mulDiv is a*b/c for non-negative a and b and positive c without overflow in
// between; a result beyond int64 saturates.
func mulDiv(a, b, c int64) int64 {
	hi, lo := bits.Mul64(uint64(a), uint64(b))
	const most = 1<<63 - 1
	if hi >= uint64(c) {
		return most
	}
	q, _ := bits.Div64(hi, lo, uint64(c))
	return int64(min(q, most))
}

// flow splits the demand of each cell over regions.
type flow struct {
	pace    pace               // of the regions' slots, by which cap, demand and load are alike
	cost    [][]regions.Micros // per cell and region
	closest []int              // per cell: the only cheapest region, -1 if there are several; nil if that is not known
	usable  []bool             // per region: takes part at all
	aside   []regions.Permille // per region: which part of its room is for what others have none for
	last    regions.Permille   // the most of that of any
	spared  bool               // held regions have nobody, since the others have room for all
	cap     []microSlots       // per region
	slots   []microSlots       // per region: the same while none sheds clients
	demand  []microSlots       // per cell
	stray   []microSlots       // per region: what is there beside what is sent there
	also    []microSlots       // per region: what others send there
	lead    [][]int64          // per cell and region: how clients begin where a policy says so, in millionths
	x       [][]part
	load    []microSlots // per region, the sum of x
	home    []microSlots // per region, what it would have if all had room
	free    []int        // the cells whose clients are as far from all regions
}

type part = market.Part[microSlots]

// solve sends every cell to its nearest regions that are not held, and then moves what is over a
// region's target to where there is room, so that all clients together lose least, as Akamai does
// with its load feedback.
//
// It works on absolute demand, not on what was moved before, so that it gives
// the same answer again once traffic has followed it. Demand is what is in flight
// and queued, though, so that a backlog inflates it while it lasts.
func (f *flow) solve() {
	f.start()
	f.home = slices.Clone(f.load)
	f.even()
}

// even moves what is too much for a region. Clients who are as far from all of them have what the
// others leave: if they took part, each of many regions would be next to all others.
func (f *flow) even() {
	split := market.Split[microSlots]{Parts: f.x, Cost: f.cost, Load: f.load, Most: f.rooms(), Open: f.usable}
	if split.Most == nil {
		return
	}
	free := make([][]part, len(f.free))
	for i, c := range f.free {
		free[i], f.x[c] = f.x[c], nil
		for _, p := range free[i] {
			f.load[p.Region] -= p.Amount
		}
	}
	split.Clear()
	f.x, f.load = split.Parts, split.Load
	for i, c := range f.free {
		if f.x[c] = f.fill(f.demand[c], split.Most); f.x[c] == nil {
			f.x[c] = free[i]
		}
		for _, p := range f.x[c] {
			f.load[p.Region] += p.Amount
		}
	}
}

// fill splits an amount by capacity, and no region gets more than it has room for. It is nil if
// all of them have not enough.
func (f *flow) fill(amount microSlots, most []microSlots) []part {
	out := make([]part, 0, len(most))
	var left []int
	for r, limit := range most {
		if f.load[r] < limit {
			left = append(left, r)
		}
	}
	for len(left) > 0 {
		var all microSlots
		for _, r := range left {
			all += f.cap[r]
		}
		rest, full := amount, len(out)
		left = slices.DeleteFunc(left, func(r int) bool {
			room := most[r] - f.load[r]
			if room >= microSlots(mulDiv(int64(amount), int64(f.cap[r]), int64(all))) {
				return false
			}
			out, rest = append(out, part{Region: r, Amount: room}), rest-room
			return true
		})
		if amount = rest; len(out) > full {
			continue
		}
		for _, r := range left {
			x := microSlots(mulDiv(int64(amount), int64(f.cap[r]), int64(all)))
			out, rest = append(out, part{Region: r, Amount: x}), rest-x
		}
		for i, r := range left { // what rounding has left
			x := min(rest, most[r]-f.load[r]-out[full+i].Amount)
			out[full+i].Amount, rest = out[full+i].Amount+x, rest-x
		}
		return out
	}
	return nil
}

// rooms are what regions can have: their targets, and more where all of them have not enough
// with that, so that all are as full. Those that stand aside have less by that part, as far as the
// others have room for it. It is nil if there is hardly any capacity.
func (f *flow) rooms() []microSlots {
	var demand microSlots
	for _, load := range f.load {
		demand += load
	}
	f.last = 0
	for r, ok := range f.usable {
		if ok {
			f.last = max(f.last, f.aside[r])
		}
	}
	f.spared = f.spares(demand)
	const most = 2000 * million // so many times overfull is as bad as any more
	level := supplyTarget + int64(sort.Search(most-supplyTarget, func(more int) bool {
		return f.fit(demand, supplyTarget+int64(more))
	}))
	if level == most {
		return nil
	}
	out, back := make([]microSlots, len(f.cap)), make([]microSlots, len(f.cap))
	for r := range out {
		out[r] = f.room(r, level)
		back[r] = microSlots(mulDiv(int64(out[r]), int64(f.aside[r]), int64(regions.Whole)))
	}
	spare, wanted := sum(out)-demand, sum(back)
	for r := range out {
		if back[r] > 0 {
			out[r] -= microSlots(mulDiv(int64(back[r]), int64(min(spare, wanted)), int64(wanted)))
		}
	}
	return out
}

// spares reports whether some regions are held and the others have room for a demand. One that is full just now and
// sheds clients has as much as ever: its clients are for the others, and no reason to send them to a held one.
func (f *flow) spares(demand microSlots) bool {
	some := false
	for r, ok := range f.usable {
		some = some || ok && f.held(r)
	}
	for r, ok := range f.usable {
		if some && ok && !f.held(r) {
			demand -= min(demand, max(0, f.slots[r].part(f.first(r))-f.stray[r]-f.also[r]))
		}
	}
	return some && demand == 0
}

// sum adds up amounts that are not negative; one beyond int64 saturates.
func sum(all []microSlots) microSlots {
	var out microSlots
	for _, x := range all {
		out += min(x, math.MaxInt64-out)
	}
	return out
}

// fit reports whether all regions have room for a demand when they are filled to a share of their
// capacity.
func (f *flow) fit(demand microSlots, level int64) bool {
	for r := range f.cap {
		demand -= min(demand, f.room(r, level))
	}
	return demand == 0
}

// room is what a region can have when it is filled to a share of its capacity.
func (f *flow) room(r int, level int64) microSlots {
	if !f.usable[r] || f.spared && f.held(r) {
		return 0
	}
	return max(0, f.cap[r].part(max(level, f.first(r)))-f.stray[r]-f.also[r])
}

// first is to which part of its capacity a region is filled, in millionths, before one that stands more aside
// has any clients: up to the last slot for one that is held. Who comes to that is likely to be lost with it.
func (f *flow) first(r int) int64 {
	return supplyTarget + (million-supplyTarget)*int64(f.last-f.aside[r])/int64(regions.Whole)
}

// start gives each cell to its cheapest region; where several are equally cheap
// (a client of unknown place) they share by capacity.
func (f *flow) start() {
	f.x = make([][]part, len(f.demand))
	f.load, f.free = make([]microSlots, len(f.cap)), nil
	all := f.begun()
	ones := make([]part, len(f.demand)) // most cells go to one
	for c, d := range f.demand {
		f.x[c] = ones[c : c : c+1]
		near, parts := f.begin(c)
		if len(near) > 1 && len(near) == all && f.lead == nil {
			f.free = append(f.free, c)
		}
		var total int64
		for _, part := range parts {
			total += part
		}
		rest := d
		for i, r := range near {
			amount := rest
			if i < len(near)-1 {
				amount = microSlots(mulDiv(int64(d), parts[i], total))
			}
			if rest -= amount; amount > 0 {
				f.x[c] = append(f.x[c], part{Region: r, Amount: amount})
				f.load[r] += amount
			}
		}
	}
}

// held reports whether a region has only what others have no room for.
func (f *flow) held(r int) bool { return f.aside[r] == regions.Whole }

// begun is how many regions have clients before any has too much.
func (f *flow) begun() int {
	all, held := 0, 0
	for r, ok := range f.usable {
		if ok {
			all++
			if f.held(r) {
				held++
			}
		}
	}
	if all == held {
		return all
	}
	return all - held
}

// begin is where a cell's clients go while all have room, and in which proportion if that is several regions.
func (f *flow) begin(c int) (to []int, parts []int64) {
	if f.lead != nil {
		for r, part := range f.lead[c] {
			if part > 0 && f.usable[r] {
				to, parts = append(to, r), append(parts, part)
			}
		}
	}
	if to == nil {
		if to = f.nearest(c); len(to) == 1 {
			return to, nil
		}
		for _, r := range to {
			parts = append(parts, max(1, int64(f.cap[r])))
		}
	}
	return to, parts
}

// nearest are a cell's cheapest regions. Held ones are only where there are no others.
func (f *flow) nearest(c int) []int {
	if f.closest != nil {
		if r := f.closest[c]; r >= 0 && f.usable[r] && !f.held(r) {
			return f.closest[c : c+1]
		}
	}
	if near := f.cheapest(c, false); len(near) > 0 {
		return near
	}
	return f.cheapest(c, true)
}

func (f *flow) cheapest(c int, held bool) []int {
	var near []int
	for r, ok := range f.usable {
		switch {
		case !ok || f.held(r) != held:
		case len(near) == 0 || f.cost[c][r] < f.cost[c][near[0]]:
			near = append(near[:0], r)
		case f.cost[c][r] == f.cost[c][near[0]]:
			near = append(near, r)
		}
	}
	return near
}

// weigh leaves each region only its weight's share of what it was given; the highest
// weight counts as the whole. The rest is split over the regions of that weight. Those of none stand aside.
func (f *flow) weigh(weights []regions.Permille) {
	var top regions.Permille
	for r, ok := range f.usable {
		if ok {
			top = max(top, weights[r])
		}
	}
	takers, some := make([]bool, len(f.usable)), false
	for r, ok := range f.usable {
		takers[r] = ok && (weights[r] == top || weights[r] == 0)
		some = some || ok && !takers[r]
	}
	if !some {
		return
	}
	before := *f
	f.usable, f.demand = takers, slices.Clone(f.demand)
	kept := make([][]part, len(f.demand))
	for c, parts := range before.x {
		for _, p := range parts {
			if p.Amount = microSlots(mulDiv(int64(p.Amount), int64(weights[p.Region]), int64(top))); !takers[p.Region] && p.Amount > 0 {
				kept[c] = append(kept[c], p)
				f.demand[c] -= p.Amount
			}
		}
	}
	f.start()
	f.even()
	for c, parts := range kept {
		for _, p := range parts {
			f.x[c] = append(f.x[c], p)
			f.load[p.Region] += p.Amount
		}
	}
	f.usable, f.demand = before.usable, before.demand
}

// planned is what each region will have: what it is given, and strays, who are missing
// elsewhere.
func (f *flow) planned() []microSlots {
	out := make([]microSlots, len(f.load))
	var given, there microSlots
	for r, load := range f.load {
		out[r] = max(0, load+f.stray[r])
		given += load
		there += out[r]
	}
	for r := range out {
		out[r] = f.also[r] + microSlots(mulDiv(int64(out[r]), int64(given), max(1, int64(there))))
	}
	return out
}

// over is by how much a region's load exceeds the share of its capacity;
// negative where there is room.
func (f *flow) over(r int, level int64) microSlots {
	return f.load[r] + f.stray[r] + f.also[r] - f.cap[r].part(level)
}
