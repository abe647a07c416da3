package latency

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Place is a region's location.
type Place struct {
	ID       core.RegionID
	Location core.Location
}

// Places returns the locations of a snapshot's regions.
func Places(s core.Snapshot) []Place {
	places := make([]Place, 0, len(s.Reports))
	for _, r := range s.Regions() {
		places = append(places, Place{ID: r.ID, Location: r.Location})
	}
	return places
}

// Matrix holds the RTT and confidence for every cell and region. Build it with [Estimates] and [Matrix.Reached];
// it is read-only afterwards.
type Matrix struct {
	geometry
	pairs []pair          // by cell, then region; followed by the region-to-region rows
	rows  [][]core.Micros // the RTTs of pairs, for bulk access
	// refused marks, by index, the regions whose client RTTs are ignored.
	refused []bool
	bounds  [][]core.Micros // indexed like rows
}

// geometry is the part of a Matrix that does not depend on measurements.
type geometry struct {
	cells  map[core.CellID]int
	places map[core.RegionID]int
	ids    []core.RegionID // ids, at and spots are indexed by region
	at     []core.Location
	spots  []spot
	twins  [][]int     // see twins.go
	of     []core.Cell // this field, paths and towns are indexed by cell and exclude [core.CellAt] cells
	paths  [][]pathEstimate
	towns  [][]town
}

type pair struct {
	rtt        core.Micros
	confidence core.Permille
}

// Estimates builds a matrix from distances, corrected by region-to-region RTTs. Cells of unknown location get
// [Nowhere]. The matrix includes a [core.CellAt] cell for each region. Of duplicate IDs the last wins.
func Estimates(cells []core.Cell, places []Place, trips []core.Trip) *Matrix {
	m := &Matrix{geometry: geometry{
		cells:  make(map[core.CellID]int, len(cells)+len(places)),
		places: make(map[core.RegionID]int, len(places)),
		of:     cells,
		paths:  make([][]pathEstimate, len(cells)),
		towns:  make([][]town, len(cells)),
	}}
	for j, p := range places {
		m.places[p.ID] = j
		m.ids, m.at, m.spots = append(m.ids, p.ID), append(m.at, p.Location), append(m.spots, spotOf(p.Location))
	}
	m.twins = twinsOf(m.spots)
	for i, c := range cells {
		m.cells[c.ID] = i
		m.paths[i], m.towns[i] = cellPaths(c, m.spots)
	}
	for j, p := range places {
		m.cells[core.CellAt(p.ID)] = len(cells) + j
	}
	return m.Renewed(trips)
}

// Renewed is like [Estimates] with new region-to-region RTTs, but reuses m's distances, which dominate the cost.
func (m *Matrix) Renewed(trips []core.Trip) *Matrix {
	n := len(m.at)
	out := &Matrix{geometry: m.geometry, pairs: make([]pair, 0, (len(m.of)+n)*n)}
	mesh := newMesh(m.places, m.spots, trips)
	for i := range m.of {
		if m.of[i].Known {
			out.pairs = mesh.from(m.paths[i], out.pairs)
			m.equateEstimates(out.pairs[i*n:])
			continue
		}
		for range n {
			out.pairs = append(out.pairs, pair{Nowhere, OfNothing})
		}
	}
	for j := range n {
		out.pairs = append(out.pairs, mesh.between(j)...)
	}
	out.fillRows()
	return out
}

func (m *Matrix) fillRows() {
	n := len(m.at)
	all := make([]core.Micros, len(m.of)*n)
	m.rows = make([][]core.Micros, len(m.of))
	for i := range all {
		all[i] = m.pairs[i].rtt
	}
	for c := range m.rows {
		m.rows[c] = all[c*n : (c+1)*n : (c+1)*n]
	}
}

// Rows returns all RTTs by cell and region, or nil if the matrix was built for different cells, regions or
// locations. Callers must not modify the result.
func (m *Matrix) Rows(cells []core.Cell, places []core.RegionID, at []core.Location) [][]core.Micros {
	if len(cells) != len(m.of) || len(cells) == 0 || &cells[0] != &m.of[0] || !slices.Equal(at, m.at) {
		return nil
	}
	for i, id := range places {
		if j, known := m.places[id]; !known || j != i {
			return nil
		}
	}
	return m.rows
}

// RTT returns the RTT between a cell and a region, and its confidence. It falls back to [Prior] if either is
// missing or the region has moved.
func (m *Matrix) RTT(cell core.Cell, region core.RegionID, at core.Location) (core.Micros, core.Permille) {
	i, known := m.cells[cell.ID]
	j, placed := m.places[region]
	if !known || !placed || m.at[j] != at {
		return Prior{}.RTT(cell, region, at)
	}
	p := m.pairs[i*len(m.at)+j]
	return p.rtt, p.confidence
}

// At returns a region's location, if known.
func (m *Matrix) At(region core.RegionID) (core.Location, bool) {
	j, placed := m.places[region]
	if !placed {
		return core.Location{}, false
	}
	return m.at[j], true
}
