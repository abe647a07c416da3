package latency

import "github.com/rhumb-lb/rhumb/regions"

const (
	// trust is of how many blocks of addresses a round trip above the estimate must be known to
	// count as much as that. Ten lines of a country say as much of it as its distance does.
	trust = 10
	// longest is by how much a measured round trip can be above the estimate; what is more
	// is a queue somewhere, or a lie. Between real regions a tenth is 53 ms above, and
	// a client's own line adds as much.
	longest regions.Micros = 200_000
	// shortest is by how much one region is believed that a country is nearer than the estimate: a quick line, and
	// a way as good as one in ten. So much at most it costs those whom it draws by a lie, also where cables go far
	// round and light allows much more.
	shortest regions.Micros = 45_000
	// extent is how far from the middle of their country clients live, in metres: one in a
	// hundred lives further away.
	extent = 2_500_000
	// judged is of how many far countries a region must speak to be judged by them: by fewer an
	// honest one may be unlucky.
	judged = 4
)

// nearest is the shortest round trip over a distance in metres that one region is believed when it
// speaks of a whole country: a third more than light takes. Of 2,321 pairs of real regions none has
// less than 1.17 times that, and one in ten less than 1.35 times: an honest region loses next to
// nothing.
func nearest(metres int64) regions.Micros { return Floor(metres) * 4 / 3 }

// Reached takes into account how far clients are from the regions that they use. It is to be
// called before anybody reads the matrix.
//
// What is measured speaks for a cell by its share of the blocks of addresses that the cell's clients
// are known to come from; the estimate speaks for the others. A few who are nearer to a region than
// light allows from anywhere in their country are in another place than they are taken for, and say
// nothing of the country. A cell that an operator has declared may be in another place as a whole:
// that is believed where most of its blocks say so, as far as what other regions measure allows it.
//
// If most of what a region says is too near, there is a proxy in front of it, whose distance it
// measures, or it lies, and nothing of it counts: see [Matrix.Refused].
func (m *Matrix) Reached(reaches []regions.Reach) {
	all := m.samples(reaches)
	m.refuse(all)
	light := make([]regions.Micros, len(m.at)*len(m.at)) // between regions, as far as it was needed
	for k := range all {
		s := &all[k]
		if m.refused[s.place] || s.odd && (s.country || s.Blocks <= s.Others) {
			continue
		}
		p, rtt := &m.pairs[s.cell*len(m.at)+s.place], s.RTT
		switch {
		case rtt >= p.rtt:
		case s.country:
			rtt = min(p.rtt, max(rtt, nearest(s.metres), s.estimate()-shortest))
		default:
			rtt = min(p.rtt, max(rtt, m.allowed(all, k, light)))
		}
		n, others := regions.Micros(min(s.Blocks, 1000)), regions.Micros(min(s.Others, 1000))
		if rtt > p.rtt && s.Cell.Nearer() == "" { // there those who are measured are all there are
			others = max(others, trust)
		}
		p.rtt = (p.rtt*others + min(rtt, p.rtt+longest)*n) / (others + n)
		m.rows[s.cell][s.place] = p.rtt
		p.confidence += (regions.Whole - p.confidence) * regions.Permille(n) / regions.Permille(others+n)
	}
	m.prefer()
	m.bound(reaches)
}

// sample is a reach of a cell whose place is known.
type sample struct {
	*regions.Reach
	cell, place int // indices
	way             // between them
	country     bool
	odd         bool // nobody who lives where the cell is can be so near
}

// samples are the reaches that say something of the matrix.
func (m *Matrix) samples(reaches []regions.Reach) []sample {
	out := make([]sample, 0, len(reaches))
	for k := range reaches {
		r := &reaches[k]
		i, known := m.cells[r.Cell]
		j, placed := m.places[r.Region]
		if r.Blocks <= 0 || !known || !placed || i >= len(m.of) || !m.of[i].Known {
			continue
		}
		way := m.ways[i][j]
		odd := r.RTT < least(way.metres) && r.Cell.Nearer() == "" // whose town is a guess
		out = append(out, sample{r, i, j, way, r.Cell.Country(), odd})
	}
	return out
}

// refuse finds the regions of which nothing counts: those to which most blocks are nearer than light
// allows, or most far countries nearer than [nearest]. The latter are at most a third of any real
// region's.
func (m *Matrix) refuse(all []sample) {
	type sum struct{ blocks, odd, far, near int }
	sums := make([]sum, len(m.at))
	for k := range all {
		s, sum := &all[k], &sums[all[k].place]
		sum.blocks += s.Blocks
		if s.odd {
			sum.odd += s.Blocks
		}
		// A few who are elsewhere say nothing of their country.
		if s.country && s.metres > 2*extent && (!s.odd || s.Blocks > s.Others) {
			sum.far++
			if s.RTT < nearest(s.metres) {
				sum.near++
			}
		}
	}
	m.refused = make([]bool, len(m.at))
	for j, sum := range sums {
		m.refused[j] = 2*sum.odd > sum.blocks || sum.far >= judged && 2*sum.near > sum.far
	}
}

// Refused reports whether nothing of what a region has measured of its clients counts, since most of
// them seem to be nearer to it than light allows.
func (m *Matrix) Refused(region regions.ID) bool {
	j, placed := m.places[region]
	return placed && m.refused != nil && m.refused[j]
}

// Least is the shortest round trip that anybody can have to a region who lives in a country, by the
// speed of light; 0 if there is no telling.
func (m *Matrix) Least(country regions.CellID, region regions.ID) regions.Micros {
	i, known := m.cells[country]
	j, placed := m.places[region]
	if !known || !placed || !country.Country() || !m.of[i].Known {
		return 0
	}
	return least(m.ways[i][j].metres)
}

// least is the same over a distance in metres from the middle of the country.
func least(metres int64) regions.Micros { return Floor(max(0, metres-extent)) }

// allowed is the shortest round trip of a sample that others allow of the same cell, which are beside
// it: the ways from one place to two regions are together no shorter than light's way between these.
// Of two who contradict each other the one is wrong who is further from the map.
func (m *Matrix) allowed(all []sample, k int, light []regions.Micros) (shortest regions.Micros) {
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
		between := &light[s.place*len(m.at)+other.place]
		if *between == 0 {
			*between = Floor(Distance(m.at[s.place], m.at[other.place]))
		}
		shortest = max(shortest, *between-other.RTT)
	}
	return shortest
}
