package geo

import (
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// minSubdivisionDistance is how far, in metres, a subdivision must be from its country's centroid to become a
// cell. 300 km add 3 ms of RTT in straight fibre and twice that in practice. Nearer subdivisions would slow
// planning without improving answers. About 700 qualify, most in a dozen countries. Subdivisions named in policies
// are always cells.
const minSubdivisionDistance = 300_000

// subdivision collects the networks of one state, province or county while the databases are read.
type subdivision struct {
	country uint16
	id      core.CellID
	wanted  bool // becomes a cell regardless of distance
	v4, v6  offsetSum
}

// offsetSum is a weighted sum of offsets from a country's centroid, in microdegrees.
type offsetSum struct{ weight, north, east int64 }

// location returns the mean position of the subdivision's networks. It prefers IPv4 networks, because their size
// says more about their number of users.
func (x *subdivision) location(centroid core.Location) core.Location {
	sum := x.v4
	if sum.weight == 0 {
		sum = x.v6
	}
	weight := max(1, sum.weight)
	return core.Location{
		Lat: centroid.Lat + int32(sum.north/weight),
		Lon: int32(wrapLongitude(int64(centroid.Lon) + sum.east/weight)),
	}
}

// subdivisionKey is a subdivision as the database names it.
type subdivisionKey struct {
	country       uint16
	state, county string // county may be empty
}

// subdivisions collects the subdivisions of all countries. Their indices come after those of the
// countries.
type subdivisions struct {
	cells   []core.Cell // the countries, and the unknown cell
	all     []subdivision
	numbers map[subdivisionKey]uint16
	byID    map[core.CellID]uint16

	wanted []core.CellID        // subdivisions that must become cells
	seen   map[core.CellID]bool // every subdivision in the database, named as in policies
}

func newParts(cells []core.Cell, wanted []core.CellID) *subdivisions {
	return &subdivisions{
		cells: cells, numbers: map[subdivisionKey]uint16{}, byID: map[core.CellID]uint16{},
		wanted: wanted, seen: map[core.CellID]bool{},
	}
}

// number returns a subdivision's index, or its country's if a limit is exceeded. A county is merged
// into its state unless it is wanted; a wanted county's ID names both state and county, as in
// "GB-ENG/LND".
func (p *subdivisions) number(x subdivisionKey) uint16 {
	if n, ok := p.numbers[x]; ok {
		return n
	}
	within := p.cells[x.country].ID + "-"
	id := within + core.CellID(printable(x.state))
	p.seen[id] = true
	wanted := slices.Contains(p.wanted, id)
	if x.county != "" {
		county := within + core.CellID(printable(x.county))
		p.seen[county] = true
		if slices.Contains(p.wanted, county) {
			id, wanted = id+"/"+core.CellID(printable(x.county)), true
		}
	}
	n, ok := p.byID[id]
	switch {
	case ok:
	case len(p.cells)+len(p.all) > math.MaxUint16 || len(id) > maxCellID:
		n = x.country
	default:
		n = uint16(len(p.cells) + len(p.all))
		p.all = append(p.all, subdivision{country: x.country, id: id, wanted: wanted})
		p.byID[id] = n
	}
	p.numbers[x] = n
	return n
}

// printable replaces characters that are not allowed in a cell ID.
func printable(name string) string {
	return strings.Map(func(r rune) rune {
		if r <= ' ' || r >= '~' || r == '/' || r == '@' {
			return '-'
		}
		return r
	}, name)
}

// addNetwork adds a network at a location to the position of its subdivision. An IPv4 network is weighted by its
// addresses. An IPv6 network is weighted by its /48 prefixes, up to 256, since large blocks are mostly unused.
func (p *subdivisions) addNetwork(cell uint16, at core.Location, network netip.Prefix) {
	if int(cell) < len(p.cells) {
		return // a whole country, whose position is its centroid
	}
	x := &p.all[int(cell)-len(p.cells)]
	sum, weight := &x.v6, int64(1)<<min(8, max(0, core.UnitBits6-network.Bits()))
	if network.Addr().Is4() {
		sum, weight = &x.v4, 1<<(32-network.Bits())
	}
	home := p.cells[x.country].Location
	sum.weight += weight
	sum.north += int64(at.Lat-home.Lat) * weight
	sum.east += wrapLongitude(int64(at.Lon)-int64(home.Lon)) * weight
}

// wrapLongitude normalizes an angle to between -180 and 180 degrees.
func wrapLongitude(microdegrees int64) int64 {
	const circle = 360_000_000
	switch {
	case microdegrees > circle/2:
		return microdegrees - circle
	case microdegrees < -circle/2:
		return microdegrees + circle
	}
	return microdegrees
}

// buildCells returns the countries plus the distant or wanted subdivisions, and a mapping from the indices that
// [subdivisions.number] returned to indices in the result. Each country's population is divided in proportion to
// the prefixes in the table v4.
func (p *subdivisions) buildCells(v4 table) (cells []core.Cell, to []uint16) {
	prefixes := make([]int64, len(p.cells)+len(p.all))
	v4.each(func(cell uint16, start, end uint64) { prefixes[cell] += int64(end - start) })
	for i, x := range p.all { // a country's count includes its subdivisions
		prefixes[x.country] += prefixes[len(p.cells)+i]
	}
	cells = slices.Clone(p.cells)
	for i := range p.cells {
		to = append(to, uint16(i))
	}
	for i, x := range p.all {
		home := p.cells[x.country]
		at := x.location(home.Location)
		if !x.wanted && latency.Distance(at, home.Location) < minSubdivisionDistance {
			to = append(to, x.country)
			continue
		}
		people := home.Weight * prefixes[len(p.cells)+i] / max(1, prefixes[x.country])
		cells[x.country].Weight -= people
		to = append(to, uint16(len(cells)))
		cells = append(cells, core.Cell{ID: x.id, Location: at, Known: true, Weight: people})
	}
	return cells, to
}
