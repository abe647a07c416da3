package latency

import (
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// What the regions of a fleet measure between each other says something of their clients'
// ways too: those share the cables of the regions around them. With 3 to 20 of 50 real
// regions as a fleet, and clients at the others, it changes little about which region is
// nearest, since that depends on the clients' own lines. But when the nearest is lost or
// full, a sixth to a quarter fewer are sent further than need be (real_test.go).
const (
	// reach is the distance in metres at which what a region measures counts half as much
	// as next door. Half of it and twice as much are as good within a tenth.
	reach = 2_000_000
	// neighbours is how many regions are looked at for one that has measured the way.
	neighbours = 3
	// mostWrong is by how much a measurement may move an estimate: a region that lies about
	// its distances moves those of the clients around it by no more.
	mostWrong regions.Micros = 100_000
)

// mesh is what is measured between the regions of a matrix.
type mesh struct {
	points   []spot
	measured []pair           // by index of both; a confidence of 0 is nothing
	wrong    []regions.Micros // by how much the estimate of the way by distance is too short
}

// newMesh takes over what is possible, and surer than an estimate by distance: a round trip
// in less time than light takes is wrong about where one of the two is, or it is made up,
// and where two regions contradict each other one of them does that.
func newMesh(places map[regions.ID]int, points []spot, trips []regions.Trip) *mesh {
	n := len(points)
	m := &mesh{points: points, measured: make([]pair, n*n), wrong: make([]regions.Micros, n*n)}
	for i := range points {
		m.measured[i*n+i] = pair{0, regions.Whole} // no detour by itself
	}
	for _, t := range trips {
		i, known := places[t.A]
		j, too := places[t.B]
		if !known || !too || i == j {
			continue
		}
		way := points[i].to(points[j])
		p := pair{t.RTT, regions.Whole - t.Error}
		if t.RTT < Floor(way.metres) || p.confidence < OfEstimate {
			continue
		}
		wrong := min(max(t.RTT-way.backbone, -mostWrong), mostWrong)
		m.measured[i*n+j], m.measured[j*n+i] = p, p
		m.wrong[i*n+j], m.wrong[j*n+i] = wrong, wrong
	}
	return m
}

// between are the round trips from one region to all.
func (m *mesh) between(i int) []pair {
	n := len(m.points)
	out := slices.Clone(m.measured[i*n : (i+1)*n])
	for j := range out {
		if out[j].confidence == 0 {
			out[j] = pair{m.points[i].to(m.points[j]).backbone, OfEstimate}
		}
	}
	return out
}

// near is a region around a place.
type near struct {
	region int
	metres int64
}

// from appends the round trips to all regions from a place that has these ways to them: the estimates by
// distance, each as wrong as the same estimate is from a region close by that has measured it.
func (m *mesh) from(ways []way, pairs []pair) []pair {
	// One more than are looked at, since none is its own neighbour.
	var around [neighbours + 1]near
	found, first := 0, len(pairs)
	for j, way := range ways {
		x := near{j, way.metres}
		pairs = append(pairs, pair{way.estimate(), OfEstimate})
		at := found
		for at > 0 && around[at-1].metres > x.metres {
			at--
		}
		if at < len(around) {
			copy(around[at+1:], around[at:])
			around[at], found = x, min(found+1, len(around))
		}
	}
	n := len(m.points)
	for j := range m.points {
		for _, x := range around[:found] {
			if measured := m.measured[x.region*n+j]; measured.confidence > 0 {
				p := &pairs[first+j]
				p.rtt = max(p.rtt+m.wrong[x.region*n+j]*reach/regions.Micros(reach+x.metres), Floor(ways[j].metres))
				break
			}
		}
	}
	return pairs
}
