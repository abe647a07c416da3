package latency

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Region-to-region RTTs also correct estimates for nearby clients, which share the same cables. In fleets of 3 to
// 20 out of 50 real regions this barely changes the nearest region, but reduces suboptimal failover choices by a
// sixth to a quarter (real_test.go).
const (
	// halfWeightDistance is the distance in metres between a client and a region at which that region's measurements
	// correct the client's estimates at half weight. The exact value matters little: halving or doubling it changes the
	// results by under 10%.
	halfWeightDistance = 2_000_000
	// neighbours is the number of nearby regions searched for a measurement.
	neighbours = 3
	// maxCorrection bounds how far a measurement, or a lying region, can shift an estimate.
	maxCorrection core.Micros = 100_000
)

// mesh holds region-to-region measurements.
type mesh struct {
	points   []spot
	measured []pair        // n by n; confidence 0 means unmeasured
	residual []core.Micros // measured minus estimated RTT
}

// newMesh keeps measurements that are physically possible and at least as confident as an estimate. Impossible or
// contradictory RTTs indicate a mislocated or lying region.
func newMesh(places map[core.RegionID]int, points []spot, trips []core.Trip) *mesh {
	n := len(points)
	m := &mesh{points: points, measured: make([]pair, n*n), residual: make([]core.Micros, n*n)}
	for i := range points {
		m.measured[i*n+i] = pair{0, core.Whole} // a region needs no correction to itself
	}
	for _, t := range trips {
		i, known := places[t.A]
		j, too := places[t.B]
		if !known || !too || i == j {
			continue
		}
		path := points[i].to(points[j])
		p := pair{t.RTT, core.Whole - t.Error}
		if t.RTT < Floor(path.metres) || p.confidence < OfEstimate {
			continue
		}
		residual := min(max(t.RTT-path.backbone, -maxCorrection), maxCorrection)
		m.measured[i*n+j], m.measured[j*n+i] = p, p
		m.residual[i*n+j], m.residual[j*n+i] = residual, residual
	}
	return m
}

// between returns the RTTs from region i to all regions.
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

// near is a neighbouring region and its distance.
type near struct {
	region int
	metres int64
}

// from appends a location's RTT to each destination region to pairs. Each RTT is the distance estimate plus a
// correction. The correction comes from the region nearest to the location that has measured its own RTT to that
// destination: it is that region's measured minus estimated RTT, scaled down with the region's distance from the
// location.
func (m *mesh) from(paths []pathEstimate, pairs []pair) []pair {
	// Keep one extra neighbour, since the destination itself may be one of the nearest regions.
	var around [neighbours + 1]near
	found, first := 0, len(pairs)
	for j, path := range paths {
		x := near{j, path.metres}
		pairs = append(pairs, pair{path.estimate(), OfEstimate})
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
				p.rtt = max(p.rtt+m.residual[x.region*n+j]*halfWeightDistance/core.Micros(halfWeightDistance+x.metres), Floor(paths[j].metres))
				break
			}
		}
	}
	return pairs
}
