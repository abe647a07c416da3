package market

import (
	"math"
	"math/bits"

	"github.com/rhumb-lb/rhumb/regions"
)

// clients are those of a cell who are at home in one region.
type clients struct {
	cell   int32
	home   int32          // their region
	cost   regions.Micros // of the cell's homes, the highest: where a policy has clients in several, one is as good as another; -1 is that of their own
	amount int64
}

// group is where clients are.
type group struct {
	rest     int64 // so many are in one place
	here     int64 // what they lose there
	at       int32 // that; others may be in those that hang from the group
	seen     int32 // in which turn
	from, to int32 // the choices
}

// choice is a place where a group may go.
type choice struct {
	loss int64 // without the price
	at   int32
}

const (
	// dearest is the most that a region costs, three days: as much as hundreds that a policy has one
	// behind the other. Sums of hundreds of them can be counted.
	dearest regions.Micros = 1 << 38

	// unit is a microsecond in what places cost. Fractions decide between equals: so small that they
	// are less than one together, all around a circle of hundreds of places.
	unit = 1 << 16

	// stay is what it is worth to be at home where it makes no difference, so that nobody goes for
	// nothing.
	stay = 64
)

// nearer is what it is worth to clients who are as well off in several regions to be in one that is
// nearer by so much: a little for every 16 ms, and less than to stay.
func nearer(by regions.Micros) int64 { return min(15, int64(by)>>14) << 2 }

// atHome is what it is worth to clients to be at home. Of cells in the same place some go first, and
// always the same.
func (w *clients) atHome() int64 { return stay + int64(w.cell&3) }

// own is what it costs clients to be at home.
func (w *clients) own(costs []regions.Micros) regions.Micros {
	if w.cost < 0 {
		return min(costs[w.home], dearest)
	}
	return w.cost
}

// loss is what a group loses by being at a place instead of at home.
func (t *tree) loss(i, at int32) int64 {
	w, r := &t.clients[i], t.regions[at]
	costs := t.costs[w.cell]
	more := min(costs[r], dearest) - w.own(costs)
	out := int64(more) * unit
	if more < 0 {
		out = -nearer(-more)
	}
	if r == w.home {
		out -= w.atHome()
	}
	return out
}

// look finds what a group loses at each place, with the price, and the least of that.
func (t *tree) look(i int32) int64 {
	w := &t.clients[i]
	costs, price, value := t.costs[w.cell], t.price[:len(t.regions)], t.value[:len(t.regions)]
	own, least := w.own(costs), int64(math.MaxInt64)
	for at, r := range t.regions {
		more := min(costs[r], dearest) - own
		v := int64(more)*unit + price[at]
		if more < 0 {
			v = price[at] - nearer(-more)
		}
		value[at] = v
		least = min(least, v)
	}
	if at := t.place[w.home]; at >= 0 {
		value[at] -= w.atHome()
		least = min(least, value[at])
	}
	return least
}

// choose notes the places where a group loses little more than in the best, and says by how much it
// does in the second.
func (t *tree) choose(i int32, more int64) int64 {
	least, g := t.look(i), &t.groups[i]
	bound := least + more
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

// settle gives a group no choice but to stay at home: it loses nowhere less while that has no price.
func (t *tree) settle(i, home int32) {
	loss := -t.clients[i].atHome()
	if t.clients[i].cost >= 0 {
		loss = t.loss(i, home)
	}
	g := &t.groups[i]
	g.from, t.bound[i] = int32(len(t.choices)), math.MinInt64/2
	t.choices = append(t.choices, choice{loss, home})
	g.to = int32(len(t.choices))
}

// rank is the lower the higher a number is, by its highest three bits.
func rank(n int64) uint8 {
	high := bits.Len64(uint64(n))
	return uint8(math.MaxUint8 - 4*high - int(uint64(n)<<(65-high)>>62))
}

// sorted is the indices of ranks, the lowest first.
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
