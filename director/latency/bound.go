package latency

import "github.com/rhumb-lb/rhumb/internal/core"

// maxOverestimate is how far a distance estimate may exceed the true RTT. Fewer than one in ten real region pairs have
// an estimate that is too high by more than this.
const maxOverestimate core.Micros = 34_000

// Bounds returns lower bounds on RTTs in the order of [Matrix.Rows]: the measured value, or the estimate minus its
// error margin but no lower than is plausible. A cell's row is nil unless the cell has exploration prefixes: client
// prefixes that can be sent to another region to measure the RTT. Callers must not modify them.
func (m *Matrix) Bounds() [][]core.Micros { return m.bounds }

// computeBounds fills m.bounds. It must run after the measured RTTs (reaches) have been applied to
// the rows.
func (m *Matrix) computeBounds(reaches []core.Reach) {
	m.bounds = make([][]core.Micros, len(m.of))
	for k := range reaches {
		scouts := reaches[k].Scouts && reaches[k].Cell.Nearer() == "" // rerouted networks are measured one by one instead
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

// boundsOf returns a cell's bounds in the absence of measurements.
func (m *Matrix) boundsOf(cell int) []core.Micros {
	out := make([]core.Micros, len(m.at))
	for j, rtt := range m.rows[cell] {
		if out[j] = rtt; !m.refused[j] { // no point in exploring a region whose measurements are ignored
			out[j] = max(rtt-maxOverestimate, min(rtt, plausibleFloor(m.paths[cell][j].metres)))
		}
	}
	return out
}
