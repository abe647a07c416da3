package clientstats

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// pathStats holds RTT statistics between a cell's client prefixes and a region.
type pathStats struct {
	stale bool // a sample was added, removed or changed
	// samples is scratch space for measure. agents counts the agents that contributed samples, and
	// last is the most recent of them.
	samples  []rttSample
	last     *agent
	agents   int
	networks int // number of client prefixes; one that several agents report counts once for each
	// overall is the median over all measured networks, and exploration is the median over the
	// exploration prefixes only. scouts is the number of exploration prefixes.
	overall, exploration medianRTT
	scouts               int
	published            core.Reach // result of the last Sum; Blocks is 0 if there was none
	since                time.Time  // start of exploration, or zero
}

// rttSample is one agent's RTT to one network.
type rttSample struct {
	network uint32
	scout   bool
	rtt     core.Micros
}

// medianRTT is a median and its sample count.
type medianRTT struct {
	count int
	rtt   core.Micros
}

// medianOf finds the median by bisecting the value range. For thousands of samples of any
// distribution, this is four times faster than sorting.
func medianOf(all []core.Micros) medianRTT {
	if len(all) == 0 {
		return medianRTT{}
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
	return medianRTT{len(all), low}
}

// measure recomputes the median RTTs of paths whose samples have changed.
func (c *Collector) measure() {
	if len(c.stale) == 0 {
		return
	}
	for _, a := range c.agents {
		for i := range a.blocks {
			b := &a.blocks[i]
			w := &c.paths.rows[b.path].value
			if !b.unit || !w.stale {
				continue
			}
			if w.last != a {
				w.last, w.agents = a, w.agents+1
			}
			w.samples = append(w.samples, rttSample{b.network, b.scout, b.rtt})
		}
	}
	for _, n := range c.stale {
		c.paths.rows[n].value.measure()
	}
	c.stale = c.stale[:0]
}

// measure computes the medians. A network reported by several agents counts once, with its lowest RTT.
func (w *pathStats) measure() {
	w.networks, w.scouts = len(w.samples), 0
	if w.agents > 1 {
		slices.SortFunc(w.samples, func(a, b rttSample) int {
			return cmp.Or(cmp.Compare(a.network, b.network), cmp.Compare(uint64(a.rtt-1), uint64(b.rtt-1))) // 0 means unmeasured and sorts last
		})
		w.samples = slices.CompactFunc(w.samples, func(a, b rttSample) bool { return a.network == b.network })
	}
	trips, explored := make([]core.Micros, 0, len(w.samples)), []core.Micros(nil)
	for _, l := range w.samples {
		if l.scout {
			w.scouts++
		}
		if l.rtt == 0 {
			continue
		}
		if trips = append(trips, l.rtt); l.scout {
			explored = append(explored, l.rtt)
		}
	}
	w.overall, w.exploration = medianOf(trips), medianOf(explored)
	w.stale, w.samples, w.last, w.agents = false, w.samples[:0], nil, 0
}

// reaches returns each path's median RTT, sorted. scouts is the number of active exploration prefixes per cell.
func (c *Collector) reaches(now time.Time, scouts map[core.CellID]int) (out []core.Reach) {
	for i := range c.paths.rows {
		if c.paths.rows[i].refs == gone {
			continue
		}
		at, w := c.paths.rows[i].key, &c.paths.rows[i].value
		w.trackExploration(now, scouts[at.cell])
		w.publish(at.cell, c.units[at.cell])
		r := w.published
		r.Cell, r.Region, r.Scouts, r.Tried = at.cell, at.region, r.Blocks > 0 && scouts[at.cell] >= minBlocks, w.explored(now)
		if r.Blocks > 0 || r.Tried {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, func(a, b core.Reach) int {
		return cmp.Or(cmp.Compare(a.Cell, b.Cell), cmp.Compare(a.Region, b.Region))
	})
	return out
}

// publish updates w.published, given the number of networks in the cell. The previously published RTT is kept if the
// new one is within 10% or 2 ms of it, because each change alters the plan.
func (w *pathStats) publish(cell core.CellID, units int) {
	was := w.published.RTT
	w.published = core.Reach{}
	few := w.overall.count < minBlocks && (cell.Country() || w.overall.count < units)
	if few || w.overall.count == 0 || cell == core.UnknownCell {
		return
	}
	rtt, represented := w.overall.rtt, w.overall.count
	if 2*represented < units && w.representative() {
		rtt, represented = w.exploration.rtt, units
	}
	if was > 0 && max(was-rtt, rtt-was) <= max(was/10, 2000) {
		rtt = was
	}
	w.published = core.Reach{RTT: rtt, Blocks: weight(represented), Others: weight(units - represented)}
}

// weight rounds n down to a power of two, so that small changes do not alter the plan.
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
