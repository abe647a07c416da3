package latency

import (
	"cmp"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// alike is within how much of the nearest region another one is a cell's own, too: those in one town
	// share its clients.
	alike regions.Micros = 2_000
	// scatter is by how much clients' own lines differ: a town counts half for a network whose round trip is
	// so much off.
	scatter regions.Micros = 10_000
	// odds is of how many trials one must be expected to find a nearer region. One in vain costs a network
	// the detour for ten requests and a connection's life, and one that is not saves it for good.
	odds = 8
)

// margin is by how much a round trip must be beaten: the shortest ones of a network's devices differ by some
// milliseconds, and those of a backbone by a tenth at times.
func margin(rtt regions.Micros) regions.Micros { return 5_000 + rtt/10 }

// trip is a network's round trip to a region, by the index of the place.
type trip struct {
	place int
	rtt   regions.Micros
}

// Choice is a matrix for single networks, which choose among some of its regions.
type Choice struct {
	*Matrix
	among []int          // places, in order
	own   [][]regions.ID // by cell
}

// Among is the choice among the regions that are wanted.
func (m *Matrix) Among(wanted func(regions.ID) bool) *Choice {
	out := &Choice{Matrix: m, own: make([][]regions.ID, len(m.rows))}
	for j, id := range m.ids {
		if wanted(id) {
			out.among = append(out.among, j)
		}
	}
	for i, row := range m.rows {
		least := regions.Micros(math.MaxInt64)
		for _, j := range out.among {
			least = min(least, row[j])
		}
		for _, j := range out.among {
			if row[j] <= least+alike {
				out.own[i] = append(out.own[i], m.ids[j])
			}
		}
	}
	return out
}

// Own are the regions to which a cell's clients go while all have room. They are not to be changed.
func (m *Choice) Own(cell regions.CellID) []regions.ID {
	if i, known := m.cells[cell]; known && i < len(m.own) {
		return m.own[i]
	}
	return nil
}

// place is the index of a region that can be chosen, and is believed; else -1.
func (m *Choice) place(region regions.ID) int {
	j, placed := m.places[region]
	if _, among := slices.BinarySearch(m.among, j); !placed || !among || m.Refused(region) {
		return -1
	}
	return j
}

// first is the place that a town would choose.
func (m *Choice) first(t *town) int {
	if _, among := slices.BinarySearch(m.among, t.nearest); among {
		return t.nearest
	}
	return slices.MinFunc(m.among, func(a, b int) int { return cmp.Compare(t.ways[a].backbone, t.ways[b].backbone) })
}

// Nearer is the region that is nearer to a network than the one to which its country goes, by the round trips
// that regions have measured to it, and given which it was so far. It is empty if there is none.
//
// No region takes a network by its own word: the country's region must have measured it, or the one that has it
// so far, and others are believed only what is possible from a town that this round trip allows. So one that lies
// gets no more than those who may as well be nearer to it.
func (m *Choice) Nearer(country regions.CellID, measured []regions.Reach, was regions.ID) regions.ID {
	i, trips := m.believed(country, measured)
	has := m.place(was)
	if has < 0 {
		was = ""
	}
	own := slices.IndexFunc(trips, func(t trip) bool { return m.owns(i, t.place) })
	now := slices.IndexFunc(trips, func(t trip) bool { return t.place == has })
	if was == "" {
		now = own
	}
	if now < 0 {
		return was
	}
	witness := trips[now]
	if own >= 0 {
		witness = trips[own]
	}
	for k, t := range trips {
		if t != witness {
			trips[k].rtt = max(t.rtt, m.possible(i, witness, t.place))
		}
	}
	best := slices.MinFunc(trips, shorter)
	if stay := trips[now]; best != witness && best.rtt > stay.rtt-margin(stay.rtt) { // home needs no margin
		best = stay
	}
	if m.owns(i, best.place) {
		return ""
	}
	return m.ids[best.place]
}

// Promising is the region at which a network of a wide country is to be tried, since its round trips are those of
// towns that are nearer to that one: 65 ms to Virginia are from California rather than from New York. It is empty
// if there is none but those that were tried.
func (m *Choice) Promising(country regions.CellID, measured []regions.Reach, tried func(regions.ID) bool) regions.ID {
	i, trips := m.believed(country, measured)
	if len(trips) == 0 || len(m.towns[i]) < 2 {
		return ""
	}
	best, all, first := trips[0], int64(0), 0
	chances := map[int]int64{}
	for k := range m.towns[i] {
		t := &m.towns[i][k]
		chance, j := t.chance(trips), m.first(t)
		all += chance
		if chance == 0 || t.ways[best.place].backbone-t.ways[j].backbone < margin(best.rtt) || m.Refused(m.ids[j]) || tried(m.ids[j]) {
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

// Toward is where in a country those are taken to be who are nearer to a region: in the largest town to which it
// is the nearest, else in the one that is nearest to it. It is false if one of the two is not known.
func (m *Matrix) Toward(country regions.CellID, region regions.ID) (regions.Location, bool) {
	i, known := m.cells[country]
	j, placed := m.places[region]
	if !known || !placed || !country.Country() {
		return regions.Location{}, false
	}
	rank := func(t town) int {
		if t.nearest == j {
			return -int(t.Share)
		}
		return int(t.ways[j].backbone)
	}
	return slices.MinFunc(m.towns[i], func(a, b town) int { return rank(a) - rank(b) }).At, true
}

// believed are the index of a country, and those round trips to one of its networks that can be from there, the
// shortest first. There are none of other cells.
func (m *Choice) believed(country regions.CellID, measured []regions.Reach) (cell int, trips []trip) {
	cell, known := m.cells[country]
	if !known || !country.Country() {
		return 0, nil
	}
	for _, r := range measured {
		if j := m.place(r.Region); j >= 0 && r.RTT > least(m.ways[cell][j].metres) {
			trips = append(trips, trip{j, min(r.RTT, m.ways[cell][j].estimate()+10*longest)}) // so that no square overflows
		}
	}
	slices.SortFunc(trips, shorter)
	return cell, trips
}

func shorter(a, b trip) int { return cmp.Or(cmp.Compare(a.rtt, b.rtt), cmp.Compare(a.place, b.place)) }

// owns reports whether a cell's clients go to a place while all have room.
func (m *Choice) owns(cell, place int) bool {
	return slices.Contains(m.own[cell], m.ids[place])
}

// possible is the shortest round trip to a place from those towns of a cell that another one can be from, and to
// which it may be the nearer of the two for all that the estimate can be wrong by. It is at most just above
// that other one, which is all that a comparison needs.
func (m *Choice) possible(cell int, witness trip, place int) regions.Micros {
	shortest := witness.rtt + 1
	for k := range m.towns[cell] {
		if t := &m.towns[cell][k]; t.least(witness.place) <= witness.rtt && t.ways[place].backbone-t.ways[witness.place].backbone <= tooLong {
			shortest = min(shortest, t.least(place))
		}
	}
	return shortest
}

// least is the shortest round trip to a place that is believed of anybody around the town.
func (t *town) least(place int) regions.Micros {
	return nearest(max(0, t.ways[place].metres-regions.TownRadius))
}

// chance is how likely a network with such round trips is in the town, beside others: by its people, and by
// Cauchy's distribution of what is off, whose long tails allow for slow lines and detours. Its own line is
// taken to be between fibre and cable.
func (t *town) chance(trips []trip) int64 {
	off := scatter * scatter
	for _, x := range trips {
		if x.rtt < t.least(x.place) {
			return 0
		}
		by := x.rtt - t.ways[x.place].backbone - access/2
		off += by * by
	}
	return int64(t.Share) << 48 / int64(off)
}

// prefer has no region be nearer to a cell of [regions.CellNearer] than its own. That is what its networks have in
// common, and their town only a guess; who has a slow line has it to regions that have not measured it, too. The
// others keep their order, by a sixteenth of what they had.
func (m *Matrix) prefer() {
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
