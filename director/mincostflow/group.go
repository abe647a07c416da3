package mincostflow

import (
	"math"
	"math/bits"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// clients is the part of a cell's demand that was initially assigned to one region, its home.
type clients struct {
	cell   int32
	home   int32       // region index
	cost   core.Micros // if a policy gives the cell several homes, the highest of their costs; otherwise -1
	amount int64
}

// group is a demand node in the spanning tree.
type group struct {
	rest     int64 // flow to the parent region
	here     int64 // cost per unit of demand at the parent region
	at       int32 // parent region; the remaining flow goes to the group's children
	seen     int32 // visit mark for commonAncestor
	from, to int32 // range in tree.choices
}

// choice is a candidate arc from a group to a region.
type choice struct {
	loss int64 // cost per unit of demand, excluding the region's price
	at   int32
}

const (
	// maxCost caps a cost, in microseconds, at about three days. That is enough for hundreds of the 1000 s penalties by
	// which a routing policy orders regions, and small enough that hundreds of costs can be summed without overflow.
	maxCost core.Micros = 1 << 38

	// unit is the fixed-point value of a cost of one microsecond. The fractional bits hold tie-breakers, which sum to
	// less than one unit even around a cycle of hundreds of regions.
	unit = 1 << 16

	// stayBonus breaks ties in favor of the initial assignment.
	stayBonus = 64
)

// proximityBonus breaks ties among equivalent regions in favor of the nearer, in 16 ms steps. It is below
// stayBonus.
func proximityBonus(by core.Micros) int64 { return min(15, int64(by)>>14) << 2 }

// homeBonus returns stayBonus plus a small per-cell offset, so that cells with equal costs always move in the same
// order.
func (w *clients) homeBonus() int64 { return stayBonus + int64(w.cell&3) }

func (w *clients) homeCost(costs []core.Micros) core.Micros {
	if w.cost < 0 {
		return min(costs[w.home], maxCost)
	}
	return w.cost
}

// loss returns how much more one unit of group i's demand costs at a region than at the group's home region.
func (t *tree) loss(i, at int32) int64 {
	w, r := &t.clients[i], t.regions[at]
	costs := t.costs[w.cell]
	more := min(costs[r], maxCost) - w.homeCost(costs)
	out := int64(more) * unit
	if more < 0 {
		out = -proximityBonus(-more)
	}
	if r == w.home {
		out -= w.homeBonus()
	}
	return out
}

// priceArcs fills t.value with group i's cost plus price at each region, and returns the minimum.
func (t *tree) priceArcs(i int32) int64 {
	w := &t.clients[i]
	costs, price, value := t.costs[w.cell], t.price[:len(t.regions)], t.value[:len(t.regions)]
	own, least := w.homeCost(costs), int64(math.MaxInt64)
	for at, r := range t.regions {
		more := min(costs[r], maxCost) - own
		v := int64(more)*unit + price[at]
		if more < 0 {
			v = price[at] - proximityBonus(-more)
		}
		value[at] = v
		least = min(least, v)
	}
	if at := t.nodeOf[w.home]; at >= 0 {
		value[at] -= w.homeBonus()
		least = min(least, value[at])
	}
	return least
}

// choose records group i's candidates: the regions whose cost plus price exceeds the lowest by at most margin. It
// returns the gap between the best two.
func (t *tree) choose(i int32, margin int64) int64 {
	least, g := t.priceArcs(i), &t.groups[i]
	bound := least + margin
	g.from, t.bound[i] = int32(len(t.choices)), bound
	second, found := bound, false
	for at, v := range t.value {
		if v > bound {
			continue
		}
		t.choices = append(t.choices, choice{v - t.price[at], int32(at)})
		if found || v > least {
			second = min(second, v)
		} else {
			found = true
		}
	}
	g.to = int32(len(t.choices))
	return second - least
}

// keepHome makes the group's home region its only candidate, which is optimal while that region's price is zero.
func (t *tree) keepHome(i, home int32) {
	loss := -t.clients[i].homeBonus()
	if t.clients[i].cost >= 0 {
		loss = t.loss(i, home)
	}
	g := &t.groups[i]
	g.from, t.bound[i] = int32(len(t.choices)), math.MinInt64/2
	t.choices = append(t.choices, choice{loss, home})
	g.to = int32(len(t.choices))
}

// rank maps n to a descending logarithmic sort key, using its top three bits.
func rank(n int64) uint8 {
	high := bits.Len64(uint64(n))
	return uint8(math.MaxUint8 - 4*high - int(uint64(n)<<(65-high)>>62))
}

// sorted returns the indices of ranks in ascending rank order, by counting sort.
func sorted(ranks []uint8) []int32 {
	out := make([]int32, len(ranks))
	var from [257]int32
	for _, r := range ranks {
		from[int(r)+1]++
	}
	for r := range 256 {
		from[r+1] += from[r]
	}
	for i, r := range ranks {
		out[from[r]] = int32(i)
		from[r]++
	}
	return out
}
