package geo

import (
	"math"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/regions"
)

// apart is how far, in metres, a part of a country must be from where the country's people
// live on average to be a cell of its own: light needs 3 ms there and back, and routes twice
// that. Nearer ones would make plans longer and no answer better. Of the world's states and
// provinces some 700 are further away, most of them in a dozen countries. Those that somebody has rules
// for are cells however near they are.
const apart = 300_000

// part is a state or province, as far as a database has been read.
type part struct {
	country   uint16
	id        regions.CellID
	wanted    bool // a cell, however near it is
	addresses int64
	// How far its addresses are from the country's place, in microdegrees, added up.
	north, east int64
}

// named is a part by the words of a database.
type named struct {
	country       uint16
	state, county string // the latter within the former, if it is known
}

// parts are those of all countries. Their numbers follow those of the countries.
type parts struct {
	cells     []regions.Cell // the countries, and the unknown cell
	all       []part
	numbers   map[named]uint16
	byID      map[regions.CellID]uint16
	addresses []int64 // of each country with all of its parts

	wanted []regions.CellID        // those that are to be cells of their own
	told   map[regions.CellID]bool // all that the database names, as one would ask for them
}

func newParts(cells []regions.Cell, wanted []regions.CellID) *parts {
	return &parts{
		cells: cells, numbers: map[named]uint16{}, byID: map[regions.CellID]uint16{}, addresses: make([]int64, len(cells)),
		wanted: wanted, told: map[regions.CellID]bool{},
	}
}

// number is that of a country's part, or the country's where there are too many. A county is a part of
// its state, unless it is to be a cell of its own: then its ID has both, as in "GB-ENG/LND".
func (p *parts) number(x named) uint16 {
	if n, ok := p.numbers[x]; ok {
		return n
	}
	within := p.cells[x.country].ID + "-"
	id := within + regions.CellID(printable(x.state))
	p.told[id] = true
	wanted := slices.Contains(p.wanted, id)
	if x.county != "" {
		county := within + regions.CellID(printable(x.county))
		p.told[county] = true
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
		p.all = append(p.all, part{country: x.country, id: id, wanted: wanted})
		p.byID[id] = n
	}
	p.numbers[x] = n
	return n
}

// printable is a name with nothing in it that a part of a cell's ID can't have.
func printable(name string) string {
	return strings.Map(func(r rune) rune {
		if r <= ' ' || r >= '~' || r == '/' || r == '@' {
			return '-'
		}
		return r
	}, name)
}

// count notes that so many addresses of a cell are at a place.
func (p *parts) count(cell uint16, at regions.Location, addresses int64) {
	if int(cell) < len(p.cells) {
		p.addresses[cell] += addresses
		return
	}
	x := &p.all[int(cell)-len(p.cells)]
	home := p.cells[x.country].Location
	p.addresses[x.country] += addresses
	x.addresses += addresses
	x.north += int64(at.Lat-home.Lat) * addresses
	x.east += around(int64(at.Lon)-int64(home.Lon)) * addresses
}

// around is a difference of longitudes the short way round.
func around(microdegrees int64) int64 {
	const circle = 360_000_000
	switch {
	case microdegrees > circle/2:
		return microdegrees - circle
	case microdegrees < -circle/2:
		return microdegrees + circle
	}
	return microdegrees
}

// settle gives the cells with those parts that are far from their country's place or wanted, each with
// as many of its people as it has of its addresses, and for each number the cell's by then.
func (p *parts) settle() (cells []regions.Cell, to []uint16) {
	cells = slices.Clone(p.cells)
	for i := range p.cells {
		to = append(to, uint16(i))
	}
	for _, x := range p.all {
		home := p.cells[x.country]
		at := home.Location
		if x.addresses > 0 {
			at.Lat += int32(x.north / x.addresses)
			at.Lon = int32(around(int64(at.Lon) + x.east/x.addresses))
		}
		if !x.wanted && latency.Distance(at, home.Location) < apart {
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
