package latency

import "github.com/rhumb-lb/rhumb/internal/core"

const (
	// priorBlocks is the minimum weight, in address blocks, that the distance estimate gets when it
	// is blended with a higher measured RTT.
	priorBlocks = 10
	// maxBlocks caps the weight of a measurement.
	maxBlocks = 1000
	// maxAboveEstimate caps how far a measurement can exceed the estimate; more indicates queueing or a false report.
	// The cap is generous: a tenth of real region pairs are 53 ms or more above their estimate, and a client's last
	// mile can add as much again.
	maxAboveEstimate core.Micros = 200_000
	// maxBelowEstimate caps how far one region's measurement can lower the estimated RTT from a country. It is large
	// enough for a fast last mile plus a route among the fastest 10%. It limits how much nearer a lying region can
	// appear where cables take long detours, since the estimate is then far above the distance-based limit of
	// [plausibleFloor].
	maxBelowEstimate core.Micros = 45_000
	// extent is the radius in metres around a country's centroid that contains 99% of clients.
	extent = 2_500_000
	// minFarCountries is the number of distant countries needed to test whether a region's RTTs are plausible. With
	// fewer, an honest region could fail by chance.
	minFarCountries = 4
)

// plausibleFloor returns the lowest country-wide RTT accepted from one region: 4/3 of [Floor]. A lower measurement is
// raised to this limit. Of 2,321 real region pairs, a tenth have an RTT below 1.35 times Floor and none is below 1.17
// times. The limit of 1.33 times therefore affects at most a tenth of honest measurements, and raises those by at most
// 14%.
func plausibleFloor(metres int64) core.Micros { return Floor(metres) * 4 / 3 }

// Reached applies measured client-to-region RTTs. Call it before the matrix is read.
//
// A measurement is averaged with the estimate, weighted by the share of the cell's known address blocks that it
// covers. Impossibly low RTTs come from mislocated networks and are ignored for countries. For an operator-defined
// cell they are accepted if most of its blocks agree, within the limits set by other regions' measurements.
//
// A region with mostly impossible RTTs is behind a proxy or lying, and is ignored entirely; see [Matrix.Refused].
func (m *Matrix) Reached(reaches []core.Reach) {
	all := m.samples(reaches)
	m.refuse(all)
	twins := m.compareTwins(all)
	floors := make([]core.Micros, len(m.at)*len(m.at)) // lazily computed Floor between regions
	for k := range all {
		s := &all[k]
		if !m.isUsable(s) {
			continue
		}
		p, rtt := &m.pairs[s.cell*len(m.at)+s.place], s.RTT
		switch {
		case rtt >= p.rtt:
		case s.country:
			rtt = min(p.rtt, max(rtt, plausibleFloor(s.metres), s.estimate()-maxBelowEstimate))
		default:
			rtt = min(p.rtt, max(rtt, m.triangleBound(all, k, floors)))
		}
		n, others := core.Micros(min(s.Blocks+s.twinBlocks, maxBlocks)), core.Micros(min(max(0, s.Others-s.twinBlocks), maxBlocks))
		if rtt > p.rtt && s.Cell.Nearer() == "" { // cells of rerouted networks have no unmeasured members
			others = max(others, priorBlocks)
		}
		p.rtt = (p.rtt*others + min(rtt, p.rtt+maxAboveEstimate)*n) / (others + n)
		m.rows[s.cell][s.place] = p.rtt
		p.confidence += (core.Whole - p.confidence) * core.Permille(n) / core.Permille(others+n)
	}
	for _, t := range twins {
		m.equateMeasured(t)
	}
	m.preferMeasured()
	m.computeBounds(reaches)
}

// sample is a measured RTT of a cell with a known location.
type sample struct {
	*core.Reach
	cell, place  int // indices
	pathEstimate     // from cell to region
	country      bool
	impossible   bool // the RTT is too low for the cell's location
	twinBlocks   int  // those of Others that have measured the same RTT to the region's twins
}

func (m *Matrix) isUsable(s *sample) bool {
	return !m.refused[s.place] && (!s.impossible || !s.country && s.Blocks > s.Others)
}

// samples returns the measurements that apply to the matrix.
func (m *Matrix) samples(reaches []core.Reach) []sample {
	out := make([]sample, 0, len(reaches))
	for k := range reaches {
		r := &reaches[k]
		i, known := m.cells[r.Cell]
		j, placed := m.places[r.Region]
		if r.Blocks <= 0 || !known || !placed || i >= len(m.of) || !m.of[i].Known {
			continue
		}
		path := m.paths[i][j]
		impossible := r.RTT < least(path.metres) && r.Cell.Nearer() == "" // the location of rerouted networks is only a guess
		out = append(out, sample{Reach: r, cell: i, place: j, pathEstimate: path, country: r.Cell.Country(), impossible: impossible})
	}
	return out
}

// refuse marks the regions whose client RTTs are ignored: those for which most blocks have impossible RTTs, or most
// distant countries are below [plausibleFloor]. An honest region passes this test, because in real data at most a third
// of distant countries are below that floor.
func (m *Matrix) refuse(all []sample) {
	type sum struct{ blocks, odd, far, near int }
	sums := make([]sum, len(m.at))
	for k := range all {
		s, sum := &all[k], &sums[all[k].place]
		sum.blocks += s.Blocks
		if s.impossible {
			sum.odd += s.Blocks
		}
		// Count the distant countries. Skip an impossible RTT that covers only a minority of the country's blocks:
		// those blocks are mislocated and do not represent the country.
		if s.country && s.metres > 2*extent && (!s.impossible || s.Blocks > s.Others) {
			sum.far++
			if s.RTT < plausibleFloor(s.metres) {
				sum.near++
			}
		}
	}
	m.refused = make([]bool, len(m.at))
	for j, sum := range sums {
		m.refused[j] = 2*sum.odd > sum.blocks || sum.far >= minFarCountries && 2*sum.near > sum.far
	}
}

// Refused reports whether a region's client RTTs are ignored because most are implausibly low.
func (m *Matrix) Refused(region core.RegionID) bool {
	j, placed := m.places[region]
	return placed && m.refused != nil && m.refused[j]
}

// Least returns the lowest physically possible RTT from anywhere in a country to a region, or 0 if unknown.
func (m *Matrix) Least(country core.CellID, region core.RegionID) core.Micros {
	i, known := m.cells[country]
	j, placed := m.places[region]
	if !known || !placed || !country.Country() || !m.of[i].Known {
		return 0
	}
	return least(m.paths[i][j].metres)
}

// least returns the lowest possible RTT from a country whose centroid is at the given distance.
func least(metres int64) core.Micros { return Floor(max(0, metres-extent)) }

// triangleBound returns the lower bound on all[k] that the triangle inequality gives: a cell's RTTs to two regions sum
// to at least the [Floor] between those regions. A cell's samples must be adjacent in all. If two samples violate the
// inequality, only the one that is further below its distance estimate is raised.
func (m *Matrix) triangleBound(all []sample, k int, floors []core.Micros) (shortest core.Micros) {
	s := &all[k]
	first, last := k, k+1
	for first > 0 && all[first-1].cell == s.cell {
		first--
	}
	for last < len(all) && all[last].cell == s.cell {
		last++
	}
	for o := range all[first:last] {
		other := &all[first+o]
		if other.place == s.place || m.refused[other.place] || other.estimate()-other.RTT > s.estimate()-s.RTT {
			continue
		}
		between := &floors[s.place*len(m.at)+other.place]
		if *between == 0 {
			*between = Floor(Distance(m.at[s.place], m.at[other.place]))
		}
		shortest = max(shortest, *between-other.RTT)
	}
	return shortest
}
