package geo

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Override assigns a prefix to a country or to an operator-defined cell, regardless of the database.
type Override struct {
	// Prefix must have no host bits set and be no longer than /24 (IPv4) or /48 (IPv6).
	Prefix netip.Prefix
	// Country is a two-letter country code. If it is set, Cell and Location must be empty.
	Country string
	// Cell names an operator-defined cell and defaults to the prefix. Overrides that share a cell must agree on
	// its location. Two-letter names are reserved for countries. [core.UnknownCell] is equidistant from all
	// regions and takes no Location.
	Cell core.CellID
	// Location is the cell's position. It must be non-zero unless the database or an earlier override defines the
	// cell.
	Location core.Location
	// Weight is the population behind the prefix. Weights of overrides that share a cell are summed.
	Weight int64
}

// maxCellID keeps IDs short enough for TXT strings and labels.
const maxCellID = 64

// WithOverrides returns a map of the same database with these overrides, replacing any earlier ones. The longest
// matching prefix wins. It fails on an invalid override or a duplicate prefix.
func (m *Map) WithOverrides(overrides []Override) (*Map, error) {
	b := overrider{cells: slices.Clone(m.base), index: make(map[core.CellID]uint16), seen: make(map[netip.Prefix]bool)}
	for i, c := range b.cells {
		b.index[c.ID] = uint16(i)
	}
	for i, o := range overrides {
		if err := b.add(o); err != nil {
			return nil, fmt.Errorf("GeoIP override %d (%s): %w", i+1, o.Prefix, err)
		}
	}
	out := *m
	out.before, out.moved = nil, 0
	out.cells, out.sorted = b.cells, sortCells(b.cells)
	out.declared4, out.declared6 = declared(4, b.v4), declared(6, b.v6)
	out.v4, out.v6 = m.base4.overlay(b.v4).indexed(), m.base6.overlay(b.v6).indexed()
	return &out, nil
}

// declared returns a table that is 1 inside spans and 0 elsewhere.
func declared(family int, spans []span) table {
	spans = slices.Clone(spans)
	for i := range spans {
		spans[i].cell = 1
	}
	return emptyTable(family).overlay(spans)
}

// overrider turns overrides into cells and spans.
type overrider struct {
	cells  []core.Cell
	index  map[core.CellID]uint16
	seen   map[netip.Prefix]bool
	v4, v6 []span
}

func (b *overrider) add(o Override) error {
	p, err := checkPrefix(o.Prefix)
	if err != nil {
		return err
	}
	if b.seen[p] {
		return errors.New("the prefix is given twice; keep one")
	}
	b.seen[p] = true
	cell, err := b.cell(o, p)
	if err != nil {
		return err
	}
	unitBits, spans := core.UnitBits6, &b.v6
	if p.Addr().Is4() {
		unitBits, spans = core.UnitBits4, &b.v4
	}
	start := number(p.Addr())
	*spans = append(*spans, span{start: start, end: start + 1<<(unitBits-p.Bits()), cell: cell})
	return nil
}

// checkPrefix validates an override's prefix and unmaps IPv4-mapped IPv6.
func checkPrefix(p netip.Prefix) (netip.Prefix, error) {
	if !p.IsValid() {
		return p, errors.New("the prefix is missing or not valid; write it like 192.0.2.0/24 or 2001:db8::/32")
	}
	if p.Addr().Is4In6() && p.Bits() >= 96 {
		p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
	}
	if p.Masked() != p {
		return p, fmt.Errorf("the prefix has host bits set; write %s", p.Masked())
	}
	if unit := core.Unit(p.Addr()).Bits(); p.Bits() > unit {
		return p, fmt.Errorf("the prefix is longer than /%d, but clients are routed per /%d; widen it", unit, unit)
	}
	return p, nil
}

// cell returns the index of an override's cell, creating it if needed.
func (b *overrider) cell(o Override, p netip.Prefix) (uint16, error) {
	if o.Weight < 0 {
		return 0, fmt.Errorf("the weight %d is below 0", o.Weight)
	}
	if o.Country != "" {
		if o.Cell != "" || o.Location != (core.Location{}) || o.Weight != 0 {
			return 0, errors.New("country cannot be combined with cell, location or weight; remove those or the country")
		}
		i, ok := b.index[core.CellID(strings.ToUpper(o.Country))]
		if !ok || !isCountry(o.Country) {
			return 0, fmt.Errorf("country %q has no known location; use an ISO 3166-1 code, or give a cell with a location", o.Country)
		}
		return i, nil
	}
	id := o.Cell
	if id == "" {
		id = core.CellID(p.String())
	}
	if id == core.UnknownCell {
		if o.Location != (core.Location{}) || o.Weight != 0 {
			return 0, fmt.Errorf("cell %q is reserved and cannot have a location or weight; remove them", id)
		}
		return unknown, nil
	}
	return b.customCell(id, o)
}

// customCell finds or creates an operator-defined cell.
func (b *overrider) customCell(id core.CellID, o Override) (uint16, error) {
	if err := checkCellID(id); err != nil {
		return 0, err
	}
	if i, ok := b.index[id]; ok && o.Location == (core.Location{}) && o.Weight == 0 {
		return i, nil // already defined
	}
	if err := checkLocation(o.Location); err != nil {
		return 0, err
	}
	if i, ok := b.index[id]; ok {
		c := &b.cells[i]
		if c.Location != o.Location {
			return 0, fmt.Errorf("cell %q is already at %s; use the same location or another cell name", id, degrees(c.Location))
		}
		c.Weight += o.Weight
		return i, nil
	}
	if len(b.cells) > math.MaxUint16 {
		return 0, fmt.Errorf("there are more than %d cells; use the same cell for several overrides", math.MaxUint16)
	}
	i := uint16(len(b.cells))
	b.cells = append(b.cells, core.Cell{ID: id, Location: o.Location, Known: true, Weight: o.Weight})
	b.index[id] = i
	return i, nil
}

func checkCellID(id core.CellID) error {
	if len(id) > maxCellID || strings.ContainsFunc(string(id), func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("cell %q: want at most %d printable ASCII characters without a space", id, maxCellID)
	}
	if id.Home() != id {
		return fmt.Errorf("cell %q: @ and ~ are reserved for cells derived from RTT measurements; choose another name", id)
	}
	if isCountry(string(id)) {
		return fmt.Errorf("cell %q: two letters name a country; put it under country, or choose a longer name", id)
	}
	return nil
}

func checkLocation(l core.Location) error {
	if l == (core.Location{}) {
		return errors.New("the location is missing; give latitude and longitude, or a country")
	}
	if max(l.Lat, -l.Lat) > 90_000_000 || max(l.Lon, -l.Lon) > 180_000_000 {
		return fmt.Errorf("the location %s is out of range; want latitude -90 to 90, longitude -180 to 180", degrees(l))
	}
	return nil
}

func degrees(l core.Location) string {
	return fmt.Sprintf("%.6f, %.6f", float64(l.Lat)/1e6, float64(l.Lon)/1e6)
}

// isCountry reports whether code has the form of ISO 3166-1 alpha-2, in either case.
func isCountry(code string) bool {
	return len(code) == 2 && !slices.ContainsFunc([]byte(code), func(c byte) bool { return c|0x20 < 'a' || c|0x20 > 'z' })
}
