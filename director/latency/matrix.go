package latency

import (
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// Place is where a region is.
type Place struct {
	ID       regions.ID
	Location regions.Location
}

// Places are where the regions of a snapshot are.
func Places(s regions.Snapshot) []Place {
	places := make([]Place, 0, len(s.Reports))
	for _, r := range s.Regions() {
		places = append(places, Place{ID: r.ID, Location: r.Location})
	}
	return places
}

// Matrix is the round-trip time between every cell and every region, with the
// confidence in each. It is immutable: a plan reads it while the next one is
// made. [Estimates] fills one from distances.
type Matrix struct {
	earth
	pairs []pair             // by index of the cell, then of the place; after these those of the cells at regions
	rows  [][]regions.Micros // the same by cell, for who wants all of them
	// refused are the regions whose clients' round trips don't count, by index of the place.
	refused []bool
	bounds  [][]regions.Micros // like the rows
}

// earth is what of a matrix no measurement changes.
type earth struct {
	cells  map[regions.CellID]int
	places map[regions.ID]int
	ids    []regions.ID // by index of the place, as are the next
	at     []regions.Location
	spots  []spot
	of     []regions.Cell // by index of the cell, as are the next; none of those at regions
	ways   [][]way
	towns  [][]town
}

type pair struct {
	rtt        regions.Micros
	confidence regions.Permille
}

// Estimates is the matrix by distance, corrected by what is measured between regions. A
// cell that has no place gets [Nowhere] for every region. It also holds the cells of
// clients at the regions themselves ([regions.CellAt]). If an ID is given twice the last one
// counts.
func Estimates(cells []regions.Cell, places []Place, trips []regions.Trip) *Matrix {
	m := &Matrix{earth: earth{
		cells:  make(map[regions.CellID]int, len(cells)+len(places)),
		places: make(map[regions.ID]int, len(places)),
		of:     cells,
		ways:   make([][]way, len(cells)),
		towns:  make([][]town, len(cells)),
	}}
	for j, p := range places {
		m.places[p.ID] = j
		m.ids, m.at, m.spots = append(m.ids, p.ID), append(m.at, p.Location), append(m.spots, spotOf(p.Location))
	}
	for i, c := range cells {
		m.cells[c.ID] = i
		m.ways[i], m.towns[i] = waysOf(c, m.spots)
	}
	for j, p := range places {
		m.cells[regions.CellAt(p.ID)] = len(cells) + j
	}
	return m.Renewed(trips)
}

// Renewed is what [Estimates] makes of the same cells and places by other round trips between regions, without
// measuring the earth anew, which takes most of its time.
func (m *Matrix) Renewed(trips []regions.Trip) *Matrix {
	n := len(m.at)
	out := &Matrix{earth: m.earth, pairs: make([]pair, 0, (len(m.of)+n)*n)}
	mesh := newMesh(m.places, m.spots, trips)
	for i := range m.of {
		if m.of[i].Known {
			out.pairs = mesh.from(m.ways[i], out.pairs)
			continue
		}
		for range n {
			out.pairs = append(out.pairs, pair{Nowhere, OfNothing})
		}
	}
	for j := range n {
		out.pairs = append(out.pairs, mesh.between(j)...)
	}
	out.line()
	return out
}

// line fills the rows.
func (m *Matrix) line() {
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

// Rows are the round-trip times from each cell to each of the places, as [Matrix.RTT] has them one
// by one; nil if the matrix was not made of just these. Readers must not change them.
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

// RTT is the round-trip time between a cell's clients and a region, with its
// confidence. For a cell or region that the matrix does not hold, and for a
// region that has moved since, it is the [Prior]'s answer.
func (m *Matrix) RTT(cell regions.Cell, region regions.ID, at regions.Location) (regions.Micros, regions.Permille) {
	i, known := m.cells[cell.ID]
	j, placed := m.places[region]
	if !known || !placed || m.at[j] != at {
		return Prior{}.RTT(cell, region, at)
	}
	p := m.pairs[i*len(m.at)+j]
	return p.rtt, p.confidence
}

// At is where a region is, if the matrix holds it.
func (m *Matrix) At(region regions.ID) (regions.Location, bool) {
	j, placed := m.places[region]
	if !placed {
		return regions.Location{}, false
	}
	return m.at[j], true
}
