package census

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// way is what is known between a cell and a region, of networks that are known one by one.
type way struct {
	stale bool // a network has come, gone, or is as far as it was not before
	// lines are gathered to measure the way: the last of so many agents tells them.
	lines  []line
	last   *agent
	agents int
	there  int // how many networks came, about: those of several agents count again
	// trips are the round trips of those who have one, scouts how many of those there were, and spoken their
	// round trips.
	trips, spoken middle
	scouts        int
	told          regions.Reach // at the last sum; without blocks if nothing was
	since         time.Time     // from when on scouts were sent; zero if none are
}

// line is what an agent says of a network.
type line struct {
	network uint32
	scout   bool
	rtt     regions.Micros
}

// middle is the median of so many.
type middle struct {
	of  int
	rtt regions.Micros
}

// middleOf halves the range in which the median is: of thousands, that takes a quarter of the time of sorting
// them, whatever they are.
func middleOf(all []regions.Micros) middle {
	if len(all) == 0 {
		return middle{}
	}
	low, high := slices.Min(all), slices.Max(all)
	for low < high {
		half, below := low+(high-low)/2, 0
		for _, rtt := range all {
			if rtt <= half {
				below++
			}
		}
		if below > len(all)/2 {
			high = half
		} else {
			low = half + 1
		}
	}
	return middle{len(all), low}
}

// measure looks at the ways that have changed.
func (c *Census) measure() {
	if len(c.stale) == 0 {
		return
	}
	for _, a := range c.agents {
		for i := range a.blocks {
			b := &a.blocks[i]
			w := &c.ways.rows[b.way].value
			if !b.unit || !w.stale {
				continue
			}
			if w.last != a {
				w.last, w.agents = a, w.agents+1
			}
			w.lines = append(w.lines, line{b.network, b.scout, b.rtt})
		}
	}
	for _, n := range c.stale {
		c.ways.rows[n].value.measure()
	}
	c.stale = c.stale[:0]
}

// measure sums up the lines. Of a network that several agents of the region know the shortest round trip
// counts.
func (w *way) measure() {
	w.there, w.scouts = len(w.lines), 0
	if w.agents > 1 {
		slices.SortFunc(w.lines, func(a, b line) int {
			return cmp.Or(cmp.Compare(a.network, b.network), cmp.Compare(uint64(a.rtt-1), uint64(b.rtt-1))) // 0, which is none, comes last
		})
		w.lines = slices.CompactFunc(w.lines, func(a, b line) bool { return a.network == b.network })
	}
	trips, spoken := make([]regions.Micros, 0, len(w.lines)), []regions.Micros(nil)
	for _, l := range w.lines {
		if l.scout {
			w.scouts++
		}
		if l.rtt == 0 {
			continue
		}
		if trips = append(trips, l.rtt); l.scout {
			spoken = append(spoken, l.rtt)
		}
	}
	w.trips, w.spoken = middleOf(trips), middleOf(spoken)
	w.stale, w.lines, w.last, w.agents = false, w.lines[:0], nil, 0
}

// reaches are the medians of the networks' round trips, in a fixed order, given how many scouts' requests
// come from each cell now.
func (c *Census) reaches(now time.Time, scouts map[regions.CellID]int) (out []regions.Reach) {
	for i := range c.ways.rows {
		if c.ways.rows[i].held == gone {
			continue
		}
		at, w := c.ways.rows[i].key, &c.ways.rows[i].value
		w.tries(now, scouts[at.cell])
		w.tell(at.cell, c.units[at.cell])
		r := w.told
		r.Cell, r.Region, r.Scouts, r.Tried = at.cell, at.region, r.Blocks > 0 && scouts[at.cell] >= blocks, w.tried(now)
		if r.Blocks > 0 || r.Tried {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, func(a, b regions.Reach) int {
		return cmp.Or(cmp.Compare(a.Cell, b.Cell), cmp.Compare(a.Region, b.Region))
	})
	return out
}

// tell makes out what to tell of a way, given how many networks are in its cell. A round trip that differs by
// less than a tenth or 2 ms from what was told is told as it was, since each change is a new plan.
func (w *way) tell(cell regions.CellID, units int) {
	was := w.told.RTT
	w.told = regions.Reach{}
	few := w.trips.of < blocks && (cell.Country() || w.trips.of < units)
	if few || w.trips.of == 0 || cell == regions.UnknownCell {
		return
	}
	rtt, speak := w.trips.rtt, w.trips.of
	if 2*speak < units && w.speak() {
		rtt, speak = w.spoken.rtt, units
	}
	if was > 0 && max(was-rtt, rtt-was) <= max(was/10, 2000) {
		rtt = was
	}
	w.told = regions.Reach{RTT: rtt, Blocks: weight(speak), Others: weight(units - speak)}
}

// weight is a number of networks cut to a power of two, for the same reason.
func weight(n int) int {
	if n <= 0 {
		return 0
	}
	w := 1
	for w*2 <= n {
		w *= 2
	}
	return w
}
