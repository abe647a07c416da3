package latency

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Twins are regions in one place, such as two clusters in one cloud region. A cell gets the same RTT for them unless they clearly
// differ, so that the planner divides its clients. Measured RTTs are republished only after a clear change, which keeps a difference
// near the limit from moving clients back and forth.

// twinMetres is the greatest distance between twins. It adds under 2 ms to an RTT.
const twinMetres = 100_000

// twinsOf returns the indices of the regions in each place that has several.
func twinsOf(spots []spot) [][]int {
	var places [][]int
	for j, s := range spots {
		i := slices.IndexFunc(places, func(place []int) bool { return distance(spots[place[0]].vector, s.vector) <= twinMetres })
		if i < 0 {
			i, places = len(places), append(places, nil)
		}
		places[i] = append(places[i], j)
	}
	return slices.DeleteFunc(places, func(place []int) bool { return len(place) == 1 })
}

// equateEstimates gives twins the lowest of their estimates for one cell, except those that are clearly farther.
func (g *geometry) equateEstimates(pairs []pair) {
	for _, twins := range g.twins {
		least := pairs[twins[0]].rtt
		for _, j := range twins {
			least = min(least, pairs[j].rtt)
		}
		for _, j := range twins {
			if pairs[j].rtt <= least+margin(least) {
				pairs[j].rtt = least
			}
		}
	}
}

// twinRTTs holds what one cell's clients have measured in one place.
type twinRTTs struct {
	cell  int
	twins []int
	// alike are the regions that are as near as the nearest one that was measured. behind is, for each of twins, how much farther it is.
	alike  []int
	behind []core.Micros
}

// compareTwins compares the usable samples of twins, and must run before they are applied. Twins that are alike have divided the
// cell's blocks, so each of their samples is made to stand for the blocks of all.
func (m *Matrix) compareTwins(all []sample) (out []twinRTTs) {
	for _, twins := range m.twins {
		byCell := map[int][]*sample{}
		for k := range all {
			if s := &all[k]; m.isUsable(s) && slices.Contains(twins, s.place) {
				byCell[s.cell] = append(byCell[s.cell], s)
			}
		}
		for _, measured := range byCell {
			out = append(out, m.compareSamples(twins, measured))
		}
	}
	return out
}

func (m *Matrix) compareSamples(twins []int, measured []*sample) twinRTTs {
	nearest := slices.MinFunc(measured, func(a, b *sample) int { return cmp.Compare(a.RTT, b.RTT) })
	out := twinRTTs{cell: nearest.cell, twins: twins, behind: make([]core.Micros, len(twins))}
	estimates := m.rows[out.cell]
	for i, j := range twins {
		k := slices.IndexFunc(measured, func(s *sample) bool { return s.place == j })
		switch {
		case k < 0:
			out.behind[i] = estimates[j] - estimates[nearest.place]
			if nearest.Scouts && !m.refused[j] && out.behind[i] == 0 {
				out.behind[i] = 1 // exploration measures it with far fewer clients, and it may have lost them for being farther
			}
		case isClearlyFarther(measured[k].Reach, nearest.Reach):
			out.behind[i] = min(measured[k].RTT-nearest.RTT, maxAboveEstimate)
		default:
			out.alike = append(out.alike, j)
		}
	}
	for _, s := range measured {
		for _, twin := range measured {
			if s != twin && slices.Contains(out.alike, s.place) && slices.Contains(out.alike, twin.place) {
				s.twinBlocks += twin.Blocks
			}
		}
	}
	return out
}

// isClearlyFarther reports whether a exceeds b by the margin, plus two standard errors: the medians are of different networks.
func isClearlyFarther(a, b *core.Reach) bool {
	excess := min(a.RTT-b.RTT-margin(b.RTT), maxAboveEstimate)
	inA, inB := core.Micros(min(a.Blocks, maxBlocks)), core.Micros(min(b.Blocks, maxBlocks))
	return excess > 0 && excess*excess*inA*inB > 4*scatter*scatter*(inA+inB)
}

// equateMeasured sets the RTTs of twins from those that are alike, once the samples have been applied.
func (m *Matrix) equateMeasured(t twinRTTs) {
	row := m.rows[t.cell]
	least := row[t.alike[0]]
	for _, j := range t.alike {
		least = min(least, row[j])
	}
	for i, j := range t.twins {
		row[j] = max(0, least+t.behind[i])
		m.pairs[t.cell*len(m.at)+j].rtt = row[j]
	}
}
