package geo

import (
	"math"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/regions"
)

// minSubdivisionDistance is how far, in metres, a subdivision must be from its country's centroid to become a
// cell: an RTT of 3 ms in fibre, twice that in practice. Nearer ones would slow planning without improving
// answers. About 700 qualify, most in a dozen countries. Subdivisions named in policies are always cells.
const minSubdivisionDistance = 300_000

// subdivision holds the address count and summed location offsets of one state, province or county
// while the GeoIP database is read.
type subdivision struct {
	country   uint16
	id        regions.CellID
	wanted    bool // becomes a cell regardless of distance
	addresses int64
	// Summed offsets of its addresses from the country's centroid, in microdegrees.
	north, east int64
}

// subdivisionKey is a subdivision as the database names it.
type subdivisionKey struct {
	country       uint16
	state, county string // county may be empty
}

// subdivisions collects the subdivisions of all countries. Their indices come after those of the
// countries.
type subdivisions struct {
	cells     []regions.Cell // the countries, and the unknown cell
	all       []subdivision
	numbers   map[subdivisionKey]uint16
	byID      map[regions.CellID]uint16
	addresses []int64 // per country, including its subdivisions

	wanted []regions.CellID        // subdivisions that must become cells
	seen   map[regions.CellID]bool // every subdivision in the database, named as in policies
}

func newParts(cells []regions.Cell, wanted []regions.CellID) *subdivisions {
	return &subdivisions{
		cells: cells, numbers: map[subdivisionKey]uint16{}, byID: map[regions.CellID]uint16{}, addresses: make([]int64, len(cells)),
		wanted: wanted, seen: map[regions.CellID]bool{},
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
	id := within + regions.CellID(printable(x.state))
	p.seen[id] = true
	wanted := slices.Contains(p.wanted, id)
	if x.county != "" {
		county := within + regions.CellID(printable(x.county))
		p.seen[county] = true
		if slices.Contains(p.wanted, county) {
			id, wanted = id+"/"+regions.CellID(printable(x.county)), true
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

// count adds addresses at a location to a cell's totals.
func (p *subdivisions) count(cell uint16, at regions.Location, addresses int64) {
	if int(cell) < len(p.cells) {
		p.addresses[cell] += addresses
		return
	}
	x := &p.all[int(cell)-len(p.cells)]
	home := p.cells[x.country].Location
	p.addresses[x.country] += addresses
	x.addresses += addresses
	x.north += int64(at.Lat-home.Lat) * addresses
	x.east += wrapLongitude(int64(at.Lon)-int64(home.Lon)) * addresses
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

// buildCells returns the countries plus the distant or wanted subdivisions, and a mapping from provisional to
// final indices. Population is divided in proportion to addresses.
func (p *subdivisions) buildCells() (cells []regions.Cell, to []uint16) {
	cells = slices.Clone(p.cells)
	for i := range p.cells {
		to = append(to, uint16(i))
	}
	for _, x := range p.all {
		home := p.cells[x.country]
		at := home.Location
		if x.addresses > 0 {
			at.Lat += int32(x.north / x.addresses)
			at.Lon = int32(wrapLongitude(int64(at.Lon) + x.east/x.addresses))
		}
		if !x.wanted && latency.Distance(at, home.Location) < minSubdivisionDistance {
			to = append(to, x.country)
			continue
		}
		// At most 1.5 billion people times 2^32 addresses, which an int64 holds.
		people := home.Weight * x.addresses / max(1, p.addresses[x.country])
		cells[x.country].Weight -= people
		to = append(to, uint16(len(cells)))
		cells = append(cells, regions.Cell{ID: x.id, Location: at, Known: true, Weight: people})
	}
	return cells, to
}
