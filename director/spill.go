package director

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// SpillLifetime is how long a gateway may use a spill row: long enough to
	// outlive a restart of all directors, short enough that a row of a world
	// that is gone is not followed for long.
	SpillLifetime = 30 * time.Second

	// maxSpillTargets bounds a row to the regions that matter: a request is
	// forwarded one hop, so the fourth-best region is not worth a packet's bytes.
	maxSpillTargets = 4
)

// SpillRows cuts the rows for one source region out of the table: for each
// model, the other regions that can take it, nearest to the source first, each
// with its spare capacity divided among the regions that may spill there. What
// the plan will send there does not count before it comes: it comes over a TTL, if
// its clients ask at all, and a region that is full by then has its guests stay at
// home. In a frozen plan, too, what is free now counts.
func SpillRows(t *Table, latency Latency, source regions.ID) []regions.SpillRow {
	from := indexOf(t.Regions, source)
	if from < 0 {
		return nil
	}
	cell := regions.Cell{ID: regions.CellAt(source), Location: t.Regions[from].Location, Known: true}
	rtt := make([]regions.Micros, len(t.Regions))
	for i, p := range t.Regions {
		rtt[i], _ = latency.RTT(cell, p.ID, p.Location)
	}
	var out []regions.SpillRow
	for _, m := range t.Models() {
		s := t.Services[m]
		out = append(out, regions.SpillRow{
			Source: source, Model: m, Lifetime: SpillLifetime, Table: t.Hash, Leave: leave(s, from), Targets: t.targets(s, from, rtt),
		})
	}
	return out
}

// behind is how much further than it is a region counts that has only what others have no room for: further
// than any other.
const behind = 2 * maxWait

// guests is which part of a region's room is for other regions' clients, by an operator's weight, and whether
// it is only for those for whom nobody else has any: where that is nothing, and where the region is held.
func (t *Table) guests(region int) (part regions.Permille, last bool) {
	p := &t.Regions[region]
	if o := t.Orders.Weighed(p.ID); o != nil && o.Weight > 0 {
		return o.Weight, p.Verdict.Held()
	} else if o != nil {
		return regions.Whole, true
	}
	return regions.Whole, p.Verdict.Held()
}

// targets are the fit regions that are nearest to one, by distance and expected wait.
func (t *Table) targets(s *Service, from int, rtt []regions.Micros) []regions.SpillTarget {
	type target struct {
		region int
		cost   regions.Micros
	}
	var nearest [maxSpillTargets + 1]target // the last is whoever is too far
	n := 0
	for i, have := range s.Supply {
		if have.Tier != Fit || i == from {
			continue
		}
		nearest[n] = target{i, rtt[i] + have.Wait}
		if _, last := t.guests(i); last {
			nearest[n].cost += behind
		}
		for j := n; j > 0 && nearest[j].cost < nearest[j-1].cost; j-- {
			nearest[j], nearest[j-1] = nearest[j-1], nearest[j]
		}
		n = min(n+1, maxSpillTargets)
	}
	var out []regions.SpillTarget
	for _, to := range nearest[:n] {
		have, p := &s.Supply[to.region], &t.Regions[to.region]
		part, _ := t.guests(to.region)
		spare := have.Free * regions.MilliSlots(part) / regions.MilliSlots(regions.Whole) / regions.MilliSlots(max(1, len(t.Regions)-1))
		out = append(out, regions.SpillTarget{Region: p.ID, Endpoint: p.Endpoints[0], Budget: spare})
	}
	return out
}

// looseness is by how much more than planned a region's load may be, for a while, by chance: of a
// hundred requests that come at random ten are one deviation.
const looseness regions.Permille = 100

// leave is the share of a region's load that the plan has elsewhere: all of it if others are
// fitter. Once there is no more than planned nobody is asked: if clients left one region as they
// come, and stayed in others, those would end up with more than their part of the answers. What has come
// since a plan was frozen is none that it has elsewhere.
func leave(s *Service, source int) regions.Permille {
	have := s.Supply[source]
	load := min(have.Load, have.Now)
	keep := have.Planned + have.Planned*regions.MilliSlots(looseness)/regions.MilliSlots(regions.Whole)
	switch {
	case have.Tier != s.best():
		return regions.Whole
	case load <= keep:
		return 0
	default:
		return regions.Permille(mulDiv(int64(load-keep), int64(regions.Whole), int64(load)))
	}
}
