package node

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// index assigns consecutive numbers to names.
type index[T ~string] struct {
	names []string
	of    map[T]uint32
}

func (x *index[T]) number(name T) uint32 {
	i, ok := x.of[name]
	if !ok {
		i = uint32(len(x.names))
		x.names = append(x.names, string(name))
		if x.of == nil {
			x.of = map[T]uint32{}
		}
		x.of[name] = i
	}
	return i
}

// nameTables holds the string tables of an encoded planner state.
type nameTables struct {
	regions index[core.RegionID]
	models  index[core.ModelName]
	cells   index[core.CellID]
}

// encodeControl converts planner state to its wire form. It omits the models that regions currently report, which
// peers learn from statuses. It includes the saved plan inputs (Basis) only while an operator has frozen the plan.
func encodeControl(s *director.Shared, now time.Time, frozen bool) *wire.Control {
	var x nameTables
	c := &wire.Control{Plan: s.Plan, Asked: x.demand(&s.Asked)}
	for _, m := range s.Common {
		c.Common = append(c.Common, x.models.number(m))
	}
	for _, r := range s.Steady {
		c.Steady = append(c.Steady, x.regions.number(r))
	}
	for _, k := range s.Known {
		if now.Sub(k.Listed) > director.StaleAfter {
			c.Known = append(c.Known, &wire.KnownModel{Region: x.regions.number(k.Region), Model: x.models.number(k.Model), Listed: uint64(max(0, k.Listed.Unix()))})
		}
	}
	if frozen && s.Basis != nil {
		c.Basis = x.basis(s.Basis)
	}
	c.Regions, c.Models, c.Cells = x.regions.names, x.models.names, x.cells.names
	return c
}

func (x *nameTables) basis(b *director.Basis) *wire.Basis {
	out := &wire.Basis{Asked: x.demand(&b.Demand)}
	for _, f := range b.Figures {
		out.Figures = append(out.Figures, &wire.Figures{
			Region: x.regions.number(f.Region), Model: x.models.number(f.Model),
			Capacity: uint64(f.Capacity), Load: uint64(f.Load), Wait: uint64(f.Wait), Residence: uint64(f.Residence), Stray: f.Stray,
			Slowdown: uint64(f.Slowdown),
		})
	}
	return out
}

// maxCellCounts limits the number of per-cell counts in a message, so that they take at most about 30 KB. The
// smallest counts are dropped.
const maxCellCounts = 2500

func (x *nameTables) demand(d *director.Demand) *wire.Asked {
	out := &wire.Asked{Uses: x.cellCounts(d.Uses, maxCellCounts/2)}
	out.Cells = x.cellCounts(d.Cells, maxCellCounts-len(out.GetUses()))
	for _, host := range slices.Sorted(maps.Keys(d.Hosts)) {
		out.Hosts = append(out.Hosts, &wire.Part{Host: host, Millionths: uint32(d.Hosts[host])})
	}
	for _, m := range slices.Sorted(maps.Keys(d.Mix)) {
		out.Mix = append(out.Mix, &wire.Times{Model: x.models.number(m), Times: uint64(d.Mix[m])})
	}
	return out
}

// cellCounts encodes counts by model and cell. Beyond the limit, it keeps the largest.
func (x *nameTables) cellCounts(counts map[core.ModelName]map[core.CellID]int64, limit int) (out []*wire.Times) {
	for _, m := range slices.Sorted(maps.Keys(counts)) {
		for _, cell := range slices.Sorted(maps.Keys(counts[m])) {
			out = append(out, &wire.Times{Model: x.models.number(m), Cell: x.cells.number(cell), Times: uint64(counts[m][cell])})
		}
	}
	if len(out) > limit {
		slices.SortStableFunc(out, func(a, b *wire.Times) int { return cmp.Compare(b.GetTimes(), a.GetTimes()) })
		out = out[:limit]
	}
	return out
}

// decodeCellCounts converts some of c's counts by model and cell from their wire form.
func decodeCellCounts(c *wire.Control, counts []*wire.Times) map[core.ModelName]map[core.CellID]int64 {
	out := map[core.ModelName]map[core.CellID]int64{}
	for _, t := range counts {
		m := core.ModelName(c.GetModels()[t.GetModel()])
		if out[m] == nil {
			out[m] = map[core.CellID]int64{}
		}
		out[m][core.CellID(c.GetCells()[t.GetCell()])] = int64(t.GetTimes())
	}
	return out
}

// decodeControl converts a peer's planner state from its wire form.
func decodeControl(c *wire.Control, by string) director.Shared {
	region := func(i uint32) core.RegionID { return core.RegionID(c.GetRegions()[i]) }
	model := func(i uint32) core.ModelName { return core.ModelName(c.GetModels()[i]) }
	asked := func(a *wire.Asked) director.Demand {
		d := director.Demand{Cells: decodeCellCounts(c, a.GetCells()), Mix: map[core.ModelName]int64{}, Hosts: map[string]int64{}}
		for _, p := range a.GetHosts() {
			d.Hosts[p.GetHost()] = int64(p.GetMillionths())
		}
		if len(a.GetUses()) > 0 {
			d.Uses = decodeCellCounts(c, a.GetUses())
		}
		for _, t := range a.GetMix() {
			d.Mix[model(t.GetModel())] = int64(t.GetTimes())
		}
		return d
	}
	s := director.Shared{Plan: c.GetPlan(), By: by, Asked: asked(c.GetAsked())}
	for _, m := range c.GetCommon() {
		s.Common = append(s.Common, model(m))
	}
	for _, r := range c.GetSteady() {
		s.Steady = append(s.Steady, region(r))
	}
	for _, k := range c.GetKnown() {
		s.Known = append(s.Known, director.Known{Region: region(k.GetRegion()), Model: model(k.GetModel()), Listed: time.Unix(int64(k.GetListed()), 0)})
	}
	if b := c.GetBasis(); b != nil {
		s.Basis = &director.Basis{Demand: asked(b.GetAsked())}
		for _, f := range b.GetFigures() {
			s.Basis.Figures = append(s.Basis.Figures, director.Figures{
				Region: region(f.GetRegion()), Model: model(f.GetModel()),
				Capacity: core.MilliSlots(f.GetCapacity()), Load: core.MilliSlots(f.GetLoad()), Lasting: core.MilliSlots(f.GetLoad()), Wait: core.Micros(f.GetWait()),
				Residence: core.Micros(f.GetResidence()), Stray: f.GetStray(), Slowdown: core.Micros(f.GetSlowdown()),
			})
		}
	}
	s.Sort()
	return s
}
