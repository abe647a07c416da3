package controller

import (
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/clientstats"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// MeasuredFrom combines client statistics with the region-to-region RTTs.
func MeasuredFrom(r *clientstats.Result, trips []core.Trip) Measured {
	return Measured{Trips: trips, Reaches: r.Reaches, Arrivals: r.Arrivals, Came: r.Came, Uses: r.Uses}
}

// Moves returns the corrections to the GeoIP map that the client statistics call for, sorted by address, and whether
// they differ from the previous result. While an operator has frozen the plan, it keeps returning the earlier
// corrections.
func (m *Controller) Moves(found *clientstats.Result, s core.Snapshot) (moves []geo.Move, changed bool) {
	if found == m.surveyed || len(s.Reports) == 0 || m.held {
		return m.moves, false
	}
	before := m.moves
	m.surveyed, m.moves = found, movesOf(found, m.Distances(s))
	return m.moves, !slices.Equal(m.moves, before)
}

// movesOf converts rerouted and mislocated networks into map corrections, sorted by address.
func movesOf(found *clientstats.Result, by *latency.Matrix) (out []geo.Move) {
	for _, x := range found.Nearer {
		if at, known := by.Toward(x.Cell, x.To()); known {
			out = append(out, geo.Move{Unit: x.Network, Cell: core.CellNearer(x.Cell, x.To()), At: at})
		}
	}
	for _, x := range found.Misplaced {
		if at, known := by.At(x.Region); x.Moved && known {
			out = append(out, geo.Move{Unit: x.Network, Cell: core.CellBeside(x.Cell, x.Region), At: at})
		}
	}
	slices.SortFunc(out, func(a, b geo.Move) int { return a.Unit.Addr().Compare(b.Unit.Addr()) })
	return out
}

// SetCells replaces the cells after a correction of the map, and reports whether they changed. Networks move
// often but cells rarely change, and only a change of cells requires recomputing distances.
func (m *Controller) SetCells(cells []core.Cell) bool {
	if slices.EqualFunc(cells, m.set.Cells, func(a, b core.Cell) bool { return a.ID == b.ID && a.Location == b.Location }) {
		return false
	}
	s := m.set
	s.Cells = cells
	m.Configure(s)
	return true
}

// LatencyModel returns the model by which [clientstats.Collector.Survey] evaluates individual networks, given a plan's table,
// its latencies and the models that get a large share of requests (common).
func LatencyModel(t *director.Table, by director.Latency, common []core.ModelName) clientstats.Earth {
	m, ok := by.(*latency.Matrix)
	if !ok {
		m = &latency.Matrix{} // an empty matrix finds no RTT implausible
	}
	serving, open := t.Choice(common)
	return planLatency{m.Among(func(id core.RegionID) bool { return slices.Contains(serving, id) }), open}
}

// planLatency implements [clientstats.Earth] for one plan.
type planLatency struct {
	*latency.Choice
	open []core.RegionID
}

func (p planLatency) Open() []core.RegionID { return p.open }
