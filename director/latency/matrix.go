package latency

import (
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// Place is a region's location.
type Place struct {
	ID       regions.ID
	Location regions.Location
}

// Places returns the locations of a snapshot's regions.
func Places(s regions.Snapshot) []Place {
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
	pairs []pair             // by cell, then region; followed by the region-to-region rows
	rows  [][]regions.Micros // the RTTs of pairs, for bulk access
	// refused marks, by index, the regions whose client RTTs are ignored.
	refused []bool
	bounds  [][]regions.Micros // indexed like rows
}

// geometry is the part of a Matrix that does not depend on measurements.
type geometry struct {
	cells  map[regions.CellID]int
	places map[regions.ID]int
	ids    []regions.ID // ids, at and spots are indexed by region
	at     []regions.Location
	spots  []spot
	twins  [][]int        // see twins.go
	of     []regions.Cell // this field, paths and towns are indexed by cell and exclude [regions.CellAt] cells
	paths  [][]pathEstimate
	towns  [][]town
}

type pair struct {
	rtt        regions.Micros
	confidence regions.Permille
}

// Estimates builds a matrix from distances, corrected by region-to-region RTTs. Cells of unknown location get
// [Nowhere]. The matrix includes a [regions.CellAt] cell for each region. Of duplicate IDs the last wins.
func Estimates(cells []regions.Cell, places []Place, trips []regions.Trip) *Matrix {
	m := &Matrix{geometry: geometry{
		cells:  make(map[regions.CellID]int, len(cells)+len(places)),
		places: make(map[regions.ID]int, len(places)),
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
		m.cells[regions.CellAt(p.ID)] = len(cells) + j
	}
	return m.Renewed(trips)
}

// Renewed is like [Estimates] with new region-to-region RTTs, but reuses m's distances, which dominate the cost.
func (m *Matrix) Renewed(trips []regions.Trip) *Matrix {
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
	all := make([]regions.Micros, len(m.of)*n)
	m.rows = make([][]regions.Micros, len(m.of))
	for i := range all {
		all[i] = m.pairs[i].rtt
	}
	for c := range m.rows {
		m.rows[c] = all[c*n : (c+1)*n : (c+1)*n]
	}
}

// Rows returns all RTTs by cell and region, or nil if the matrix was built for different cells, regions or
// locations. Callers must not modify the result.
func (m *Matrix) Rows(cells []regions.Cell, places []regions.ID, at []regions.Location) [][]regions.Micros {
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
func (m *Matrix) RTT(cell regions.Cell, region regions.ID, at regions.Location) (regions.Micros, regions.Permille) {
	i, known := m.cells[cell.ID]
	j, placed := m.places[region]
	if !known || !placed || m.at[j] != at {
		return Prior{}.RTT(cell, region, at)
	}
	p := m.pairs[i*len(m.at)+j]
	return p.rtt, p.confidence
}

// At returns a region's location, if known.
func (m *Matrix) At(region regions.ID) (regions.Location, bool) {
	j, placed := m.places[region]
	if !placed {
		return regions.Location{}, false
	}
	return m.at[j], true
}
