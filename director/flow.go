package director

import (
	"math"
	"math/bits"
	"slices"
	"sort"

	"github.com/rhumb-lb/rhumb/director/mincostflow"
	"github.com/rhumb-lb/rhumb/internal/core"
)

const million = 1_000_000

// microSlots are millionths of a slot, fine enough to split a tiny cell's demand over many regions.
type microSlots int64

func micro(m core.MilliSlots) microSlots    { return microSlots(m) * 1000 }
func (m microSlots) milli() core.MilliSlots { return core.MilliSlots(m / 1000) }

// part returns the given fraction of m, rounded up.
func (m microSlots) part(millionths int64) microSlots {
	x := mulDiv(int64(m), millionths, million)
	if int64(m)%million*(millionths%million)%million > 0 {
		x++
	}
	return microSlots(x)
}

// mulDiv returns a*b/c with a 128-bit intermediate, saturating at the largest int64. It requires a, b >= 0 and c >
// 0.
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
	speed       relativeSpeed   // converts cap, demand and load to slots of a median region
	cost        [][]core.Micros // per cell and region
	closest     []int           // per cell: the cheapest region, or -1 on a tie; nil if not precomputed
	usable      []bool          // per region: eligible for traffic
	reserved    []core.Permille // per region: fraction of capacity used only for overflow
	maxReserved core.Permille
	// skipHeld is set if regions in hold-down (recently recovered, and used only for overflow) get no load, because the
	// others have room for all demand.
	skipHeld     bool
	cap          []microSlots // per region: capacity after load shedding
	slots        []microSlots // per region: capacity before load shedding
	demand       []microSlots // per cell
	deviation    []microSlots // per region: observed minus expected load
	hostLoad     []microSlots // per region: load assigned by hosts with their own rules
	policyShares [][]int64    // per cell and region: initial split, in millionths
	steadyShares []int64      // per region: its part of a cell that has several nearest regions; nil divides by cap
	x            [][]part     // per cell: the load assigned to each of its regions
	load         []microSlots // per region, the sum of x
	home         []microSlots // per region: its load if capacity were unlimited
	equidistant  []int        // cells with the same cost to every region
	// raiseLimits, if not nil, lets regions keep more load than their limits.
	raiseLimits func(f *flow, limits []microSlots)
}

type part = mincostflow.Part[microSlots]

// solve assigns each cell to its nearest regions that are not in hold-down. It then moves the load that exceeds a
// region's target to other regions, at minimum total cost.
//
// As in Akamai's load feedback, it starts from absolute demand and not from the previous split, so the result does
// not change when traffic follows it. Demand includes queued requests, so a backlog inflates it temporarily.
func (f *flow) solve() {
	f.start()
	f.home = slices.Clone(f.load)
	f.rebalance()
}

// rebalance moves excess load. Equidistant cells are placed last, in the remaining capacity: inside the solver
// they would connect every region to every other.
func (f *flow) rebalance() {
	split := mincostflow.Split[microSlots]{Parts: f.x, Cost: f.cost, Load: f.load, Most: f.limits(), Open: f.usable}
	if split.Most == nil {
		return
	}
	if f.raiseLimits != nil {
		f.raiseLimits(f, split.Most)
	}
	free := make([][]part, len(f.equidistant))
	for i, c := range f.equidistant {
		free[i], f.x[c] = f.x[c], nil
		for _, p := range free[i] {
			f.load[p.Region] -= p.Amount
		}
	}
	split.Clear()
	f.x, f.load = split.Parts, split.Load
	for i, c := range f.equidistant {
		if f.x[c] = f.fill(f.demand[c], split.Most); f.x[c] == nil {
			f.x[c] = free[i]
		}
		for _, p := range f.x[c] {
			f.load[p.Region] += p.Amount
		}
	}
}

// fill splits amount in proportion to capacity without exceeding any region's limit. It returns nil if amount does
// not fit.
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
		for i, r := range left { // distribute the rounding remainder
			x := min(rest, most[r]-f.load[r]-out[full+i].Amount)
			out[full+i].Amount, rest = out[full+i].Amount+x, rest-x
		}
		return out
	}
	return nil
}

// limits returns each region's load limit, normally its target load. If demand exceeds the sum of the targets, the
// limits are raised until it fits, to the same utilization in every region. Capacity that is reserved for overflow is
// then subtracted, to the extent that the other regions have room to make up for it. The result is nil if there is
// almost no capacity.
func (f *flow) limits() []microSlots {
	var demand microSlots
	for _, load := range f.load {
		demand += load
	}
	f.maxReserved = 0
	for r, ok := range f.usable {
		if ok {
			f.maxReserved = max(f.maxReserved, f.reserved[r])
		}
	}
	f.skipHeld = f.canSkipHeld(demand)
	const most = 2000 * million // give up beyond 2000-fold overload
	level := supplyTarget + int64(sort.Search(most-supplyTarget, func(more int) bool {
		return f.fit(demand, supplyTarget+int64(more))
	}))
	if level == most {
		return nil
	}
	out, back := make([]microSlots, len(f.cap)), make([]microSlots, len(f.cap))
	for r := range out {
		out[r] = f.room(r, level)
		back[r] = microSlots(mulDiv(int64(out[r]), int64(f.reserved[r]), int64(core.Whole)))
	}
	spare, wanted := sum(out)-demand, sum(back)
	for r := range out {
		if back[r] > 0 {
			out[r] -= microSlots(mulDiv(int64(back[r]), int64(min(spare, wanted)), int64(wanted)))
		}
	}
	return out
}

// canSkipHeld reports whether some regions are in hold-down and the others can take all demand. It uses capacity
// before load shedding, so that a brief overload does not send clients to a region in hold-down.
func (f *flow) canSkipHeld(demand microSlots) bool {
	some := false
	for r, ok := range f.usable {
		some = some || ok && f.held(r)
	}
	for r, ok := range f.usable {
		if some && ok && !f.held(r) {
			demand -= min(demand, max(0, f.slots[r].part(f.fillLevel(r))-f.deviation[r]-f.hostLoad[r]))
		}
	}
	return some && demand == 0
}

// sum adds non-negative amounts, saturating at the largest int64.
func sum(all []microSlots) microSlots {
	var out microSlots
	for _, x := range all {
		out += min(x, math.MaxInt64-out)
	}
	return out
}

// fit reports whether demand fits when regions are filled to the given utilization.
func (f *flow) fit(demand microSlots, level int64) bool {
	for r := range f.cap {
		demand -= min(demand, f.room(r, level))
	}
	return demand == 0
}

// room returns the load that can be assigned to region r at the given utilization.
func (f *flow) room(r int, level int64) microSlots {
	if !f.usable[r] || f.skipHeld && f.held(r) {
		return 0
	}
	limit := f.cap[r].part(max(level, f.fillLevel(r)))
	// Load that fits nowhere is divided by capacity before shedding. A large region would otherwise flood small ones.
	if level > million {
		limit = f.cap[r] + f.slots[r].part(level-million)
		if f.skipHeld {
			limit = min(limit, f.slots[r])
		}
	}
	return max(0, limit-f.deviation[r]-f.hostLoad[r])
}

// fillLevel returns the utilization, in millionths, that region r must reach before clients overflow to a region that
// has more of its capacity reserved for overflow. The level is normally supplyTarget. It rises to 100% if the other
// region is in hold-down, since such a region is likely to fail again.
func (f *flow) fillLevel(r int) int64 {
	return supplyTarget + (million-supplyTarget)*int64(f.maxReserved-f.reserved[r])/int64(core.Whole)
}

// start assigns each cell to its cheapest region. Ties are split by capacity.
func (f *flow) start() {
	f.x = make([][]part, len(f.demand))
	f.load, f.equidistant = make([]microSlots, len(f.cap)), nil
	all := f.initialRegionCount()
	ones := make([]part, len(f.demand)) // one allocation for all cells, since most use a single region
	for c, d := range f.demand {
		f.x[c] = ones[c : c : c+1]
		near, parts := f.initialSplit(c)
		if len(near) > 1 && len(near) == all && f.policyShares == nil && f.steadyShares == nil {
			f.equidistant = append(f.equidistant, c)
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

// held reports whether r takes only overflow traffic.
func (f *flow) held(r int) bool { return f.reserved[r] == core.Whole }

// initialRegionCount returns the number of regions eligible for the initial assignment.
func (f *flow) initialRegionCount() int {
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

// initialSplit returns a cell's regions, ignoring load limits, and their proportions if there are several.
func (f *flow) initialSplit(c int) (to []int, parts []int64) {
	if f.policyShares != nil {
		for r, part := range f.policyShares[c] {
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
			share := int64(f.cap[r])
			if f.steadyShares != nil {
				share = f.steadyShares[r]
			}
			parts = append(parts, max(1, share))
		}
	}
	return to, parts
}

// nearest returns a cell's cheapest regions, using those in hold-down only as a last resort.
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

// cheapest returns a cell's lowest-cost regions among those that are, or are not, in hold-down.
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

// applyWeights applies the weights that operators have set. It scales each region's load by the ratio of its weight to
// the highest weight, and reassigns the removed load to the regions with the highest weight. Regions of weight zero
// take only overflow.
func (f *flow) applyWeights(weights []core.Permille) {
	var top core.Permille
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
	f.rebalance()
	for c, parts := range kept {
		for _, p := range parts {
			f.x[c] = append(f.x[c], p)
			f.load[p.Region] += p.Amount
		}
	}
	f.usable, f.demand = before.usable, before.demand
}

// planned returns each region's expected load: its assignment corrected by observed deviations, preserving the
// total.
func (f *flow) planned() []microSlots {
	out := make([]microSlots, len(f.load))
	var given, there microSlots
	for r, load := range f.load {
		out[r] = max(0, load+f.deviation[r])
		given += load
		there += out[r]
	}
	for r := range out {
		out[r] = f.hostLoad[r] + microSlots(mulDiv(int64(out[r]), int64(given), max(1, int64(there))))
	}
	return out
}

// excess returns r's load above the given utilization. It is negative if r has room.
func (f *flow) excess(r int, level int64) microSlots {
	return f.load[r] + f.deviation[r] + f.hostLoad[r] - f.cap[r].part(level)
}
