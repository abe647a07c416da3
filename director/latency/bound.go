package latency

import "github.com/rhumb-lb/rhumb/regions"

// tooLong is by how much an estimate by distance may be too long: fewer than one in ten round trips
// between real regions are shorter still.
const tooLong regions.Micros = 34_000

// Bounds are the shortest round trips that there may be from each cell to each of the places, in the order
// of [Matrix.Rows]: what is measured, else the estimate less what it may be too long, but no less than a
// region is believed. It is nil for cells that have no scouts who could find out. Readers must not change
// them.
func (m *Matrix) Bounds() [][]regions.Micros { return m.bounds }

// bound finds the bounds, given what is measured, which the rows have by now.
func (m *Matrix) bound(reaches []regions.Reach) {
	m.bounds = make([][]regions.Micros, len(m.of))
	for k := range reaches {
		scouts := reaches[k].Scouts && reaches[k].Cell.Nearer() == "" // those are tried one by one
		if i, known := m.cells[reaches[k].Cell]; known && i < len(m.of) && m.of[i].Known && scouts && m.bounds[i] == nil {
			m.bounds[i] = m.boundsOf(i)
		}
	}
	for k := range reaches {
		r := &reaches[k]
		i, known := m.cells[r.Cell]
		j, placed := m.places[r.Region]
		if enough := r.Tried || r.Blocks >= r.Others; enough && known && placed && i < len(m.of) && m.bounds[i] != nil {
			m.bounds[i][j] = m.rows[i][j]
		}
	}
}

// boundsOf are a cell's while nothing is measured.
func (m *Matrix) boundsOf(cell int) []regions.Micros {
	out := make([]regions.Micros, len(m.at))
	for j, rtt := range m.rows[cell] {
		if out[j] = rtt; !m.refused[j] { // what a refused region measures does not count
			out[j] = max(rtt-tooLong, min(rtt, nearest(m.ways[cell][j].metres)))
		}
	}
	return out
}
