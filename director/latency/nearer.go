package latency

import (
	"cmp"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// tieMargin is the RTT difference within which regions, such as two in one city, both count as a cell's
	// default.
	tieMargin core.Micros = 2_000
	// scatter is the typical variation of last-mile RTTs. If a network's measured RTT differs by this much from the RTT
	// expected for a town, the likelihood that the network is in that town is halved.
	scatter core.Micros = 10_000
	// odds sets the threshold for a trial (rerouting a network to measure its RTT): the chance of finding a nearer
	// region must exceed 1/odds. Such a low chance is enough because the cost is small: a failed trial sends the
	// network to a farther region for ten requests plus one connection lifetime, whereas a successful one lowers its
	// RTT permanently.
	odds = 8
)

// margin returns the improvement over rtt needed to switch regions. It is 5 ms plus 10%, because the RTTs of devices in
// one network differ by a few milliseconds, and backbone RTTs vary by up to 10%.
func margin(rtt core.Micros) core.Micros { return 5_000 + rtt/10 }

// trip is a network's RTT to the region with index place.
type trip struct {
	place int
	rtt   core.Micros
}

// Choice selects regions for individual networks from a subset of a matrix's regions.
type Choice struct {
	*Matrix
	among []int             // sorted region indices
	own   [][]core.RegionID // default regions per cell
}

// Among returns a Choice restricted to the wanted regions.
func (m *Matrix) Among(wanted func(core.RegionID) bool) *Choice {
	out := &Choice{Matrix: m, own: make([][]core.RegionID, len(m.rows))}
	for j, id := range m.ids {
		if wanted(id) {
			out.among = append(out.among, j)
		}
	}
	for i, row := range m.rows {
		least := core.Micros(math.MaxInt64)
		for _, j := range out.among {
			least = min(least, row[j])
		}
		for _, j := range out.among {
			if row[j] <= least+tieMargin {
				out.own[i] = append(out.own[i], m.ids[j])
			}
		}
	}
	return out
}

// Own returns a cell's default regions, ignoring load. Callers must not modify the slice.
func (m *Choice) Own(cell core.CellID) []core.RegionID {
	if i, known := m.cells[cell]; known && i < len(m.own) {
		return m.own[i]
	}
	return nil
}

// place returns a region's index, or -1 if it is not a candidate or its measurements are ignored.
func (m *Choice) place(region core.RegionID) int {
	j, placed := m.places[region]
	if _, among := slices.BinarySearch(m.among, j); !placed || !among || m.Refused(region) {
		return -1
	}
	return j
}

// first returns the candidate region nearest to t.
func (m *Choice) first(t *town) int {
	if _, among := slices.BinarySearch(m.among, t.nearest); among {
		return t.nearest
	}
	return slices.MinFunc(m.among, func(a, b int) int { return cmp.Compare(t.paths[a].backbone, t.paths[b].backbone) })
}

// Nearer returns a region measured to be nearer to a network than its country's default, or "". The last argument
// is the previous result.
//
// One region's report is not enough to move a network. The default or current region must supply a reference RTT,
// which limits the towns in which the network can be. Other regions' RTTs are raised to the minimum possible from
// those towns. A lying region thus gains only networks that could plausibly be near it.
func (m *Choice) Nearer(country core.CellID, measured []core.Reach, was core.RegionID) core.RegionID {
	i, trips := m.plausibleRTTs(country, measured)
	has := m.place(was)
	if has < 0 {
		was = ""
	}
	own := slices.IndexFunc(trips, func(t trip) bool { return m.isDefault(i, t.place) })
	now := slices.IndexFunc(trips, func(t trip) bool { return t.place == has })
	if was == "" {
		now = own
	}
	if now < 0 {
		return was
	}
	reference := trips[now]
	if own >= 0 {
		reference = trips[own]
	}
	for k, t := range trips {
		if t != reference {
			trips[k].rtt = max(t.rtt, m.lowestPossible(i, reference, t.place))
		}
	}
	best := slices.MinFunc(trips, shorter)
	if stay := trips[now]; best != reference && best.rtt > stay.rtt-margin(stay.rtt) { // returning to the default region needs no margin
		best = stay
	}
	if m.isDefault(i, best.place) {
		return ""
	}
	return m.ids[best.place]
}

// Promising returns an untried region that a network in a large country is likely to be nearer to, or "". It
// infers likely towns from RTTs: 65 ms to Virginia suggests California, not New York.
func (m *Choice) Promising(country core.CellID, measured []core.Reach, tried func(core.RegionID) bool) core.RegionID {
	i, trips := m.plausibleRTTs(country, measured)
	if len(trips) == 0 || len(m.towns[i]) < 2 {
		return ""
	}
	best, all, first := trips[0], int64(0), 0
	chances := map[int]int64{}
	for k := range m.towns[i] {
		t := &m.towns[i][k]
		chance, j := t.likelihood(trips), m.first(t)
		all += chance
		if chance == 0 || t.paths[best.place].backbone-t.paths[j].backbone < margin(best.rtt) || m.Refused(m.ids[j]) || tried(m.ids[j]) {
			continue
		}
		if chances[j] += chance; chances[j] > chances[first] {
			first = j
		}
	}
	if chances[first]*odds <= all {
		return ""
	}
	return m.ids[first]
}

// Toward returns the assumed location of a country's networks that are nearer to region: the largest town for
// which it is the nearest region, or else the town closest to it. It returns false for an unknown country or
// region.
func (m *Matrix) Toward(country core.CellID, region core.RegionID) (core.Location, bool) {
	i, known := m.cells[country]
	j, placed := m.places[region]
	if !known || !placed || !country.Country() {
		return core.Location{}, false
	}
	rank := func(t town) int {
		if t.nearest == j {
			return -int(t.Share)
		}
		return int(t.paths[j].backbone)
	}
	return slices.MinFunc(m.towns[i], func(a, b town) int { return rank(a) - rank(b) }).At, true
}

// plausibleRTTs returns a country's index and the measurements that are possible from it, lowest first. It
// returns none for other kinds of cell.
func (m *Choice) plausibleRTTs(country core.CellID, measured []core.Reach) (cell int, trips []trip) {
	cell, known := m.cells[country]
	if !known || !country.Country() {
		return 0, nil
	}
	for _, r := range measured {
		if j := m.place(r.Region); j >= 0 && r.RTT > least(m.paths[cell][j].metres) {
			trips = append(trips, trip{j, min(r.RTT, m.paths[cell][j].estimate()+10*maxAboveEstimate)}) // capped so that squares cannot overflow
		}
	}
	slices.SortFunc(trips, shorter)
	return cell, trips
}

func shorter(a, b trip) int { return cmp.Or(cmp.Compare(a.rtt, b.rtt), cmp.Compare(a.place, b.place)) }

// isDefault reports whether place is one of the cell's default regions.
func (m *Choice) isDefault(cell, place int) bool {
	return slices.Contains(m.own[cell], m.ids[place])
}

// lowestPossible returns the lowest RTT to place from any town that is consistent with the reference RTT and,
// within estimation error, could be nearer to place. The result is capped just above the reference, which suffices
// for comparison.
func (m *Choice) lowestPossible(cell int, reference trip, place int) core.Micros {
	shortest := reference.rtt + 1
	for k := range m.towns[cell] {
		if t := &m.towns[cell][k]; t.least(reference.place) <= reference.rtt && t.paths[place].backbone-t.paths[reference.place].backbone <= maxOverestimate {
			shortest = min(shortest, t.least(place))
		}
	}
	return shortest
}

// least returns the lowest plausible RTT from the town's area to a region.
func (t *town) least(place int) core.Micros {
	return plausibleFloor(max(0, t.paths[place].metres-core.TownRadius))
}

// likelihood returns the relative likelihood that a network with these RTTs is in t: population times a Cauchy density
// of the error, whose long tails tolerate slow links and detours. The error is the measured minus the expected RTT. The
// expected RTT includes half of lastMile, which is between the delays of a fibre and a cable access link.
func (t *town) likelihood(trips []trip) int64 {
	off := scatter * scatter
	for _, x := range trips {
		if x.rtt < t.least(x.place) {
			return 0
		}
		by := x.rtt - t.paths[x.place].backbone - lastMile/2
		off += by * by
	}
	return int64(t.Share) << 48 / int64(off)
}

// preferMeasured raises RTTs so that each [core.CellNearer] cell is nearest to the region that it names. That region
// was measured to be nearer, so it must win over the other regions' estimates, which rest on a guessed location and
// omit any slow last mile that the measurement includes. Every other region gets at least the named region's RTT plus a
// sixteenth of its own RTT, which preserves the order among those regions.
func (m *Matrix) preferMeasured() {
	for i, c := range m.of {
		own, placed := m.places[c.ID.Nearer()]
		if !placed {
			continue
		}
		for j, rtt := range m.rows[i] {
			if j != own {
				m.rows[i][j] = max(rtt, m.rows[i][own]+rtt/16)
				m.pairs[i*len(m.at)+j].rtt = m.rows[i][j]
			}
		}
	}
}
