// Package geo says where a client is: it maps an address to a cell, a set of
// clients that are treated alike. A cell is a country, a state or province of one that
// is large, or what an operator declares for a CIDR.
//
// The binary carries a country by address and a population-weighted centroid by
// country (data/NOTICE.md says from where). A database of the operator's own, in
// MaxMind's format, takes the place of the former. A [Map] is made once, off to
// the side, and never changes: to renew it, make another and swap the pointer.
package geo

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Map is where every address is. It is immutable and may be read by many
// goroutines at once. It does not keep the database's file: what is needed of it
// was taken out when it was read, per unit and not per address.
type Map struct {
	kind  string
	built time.Time
	cells []regions.Cell // cells[0] is the unknown one; a number in a table is an index into it
	v4    table          // what is in force: the database under the overrides
	v6    table
	base4 table // the database alone
	base6 table
	base  []regions.Cell // of the database alone
	parts []regions.CellID
	// sorted is cells in order of ID.
	sorted []regions.Cell
	// declared4 and declared6 have 1 where the operator has placed a unit, and before is the map without
	// moves, nil if it has none.
	declared4, declared6 table
	before               *Map
	moved                int
}

// The shortest scopes. A shorter one would let a resolver answer a part of the
// world from one draw, however its clients are spread.
const (
	// minScope4 is the largest block that IANA has given to one holder.
	minScope4 = 8
	// minScope6 is about the largest block that a provider holds (240e::/18 and
	// 2001:8000::/19 are the largest in the embedded database, /20 the usual
	// one for the largest). What is longer without a border is unallocated
	// space or a registry's placeholder.
	minScope6 = 20
)

// maxFile bounds a database's size. The largest city databases have half of it.
const maxFile = 1 << 30

// Open reads a database in MaxMind's format: MaxMind's own City, Country and
// Enterprise types and their likes, or a flat one whose records have a
// country_code. It checks the whole file. A database without IPv6 leaves all of
// IPv6 unknown. The data may be changed or dropped afterwards.
//
// The wanted parts of countries ("DE-BY") are cells of their own if the database knows
// them, the others where that makes answers better.
func Open(data []byte, wanted ...regions.CellID) (*Map, error) {
	places, err := centroids()
	if err != nil {
		return nil, err
	}
	m := &Map{cells: places}
	if err := m.read(data, wanted); err != nil {
		return nil, err
	}
	m.declared4, m.declared6 = declared(4, nil), declared(6, nil)
	m.base, m.v4, m.v6 = m.cells, m.base4.indexed(), m.base6.indexed()
	m.sorted = sortCells(m.cells)
	return m, nil
}

// Load is [Open] for a file. The file is read whole and closed: it may be
// replaced or overwritten at any time.
func Load(path string, wanted ...regions.CellID) (*Map, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("load the GeoIP database: %w", err)
	}
	if info.Size() > maxFile {
		return nil, fmt.Errorf("load the GeoIP database %s: it has %d bytes, the limit is %d", path, info.Size(), maxFile)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("load the GeoIP database: %w", err)
	}
	m, err := Open(data, wanted...)
	if err != nil {
		return nil, fmt.Errorf("load the GeoIP database %s: %w", path, err)
	}
	return m, nil
}

// Kind is the type that the database gives itself, like "GeoLite2-Country".
func (m *Map) Kind() string { return m.kind }

// Built is when the database was made, by its own word.
func (m *Map) Built() time.Time { return m.built }

// Parts are the states and provinces that the database tells, and what it tells within those, sorted, as
// one asks for them: "GB-ENG", "GB-LND". They are not to be changed.
func (m *Map) Parts() []regions.CellID { return m.parts }

// Cells are all cells that [Map.Locate] can answer, sorted by ID: the countries
// that have a centroid, far states of theirs ("US-CA") if the database tells cities, the
// operator's, and [regions.UnknownCell]. Weights are
// in people. The slice is the caller's.
func (m *Map) Cells() []regions.Cell { return slices.Clone(m.sorted) }

// Digest tells maps apart that place any address, or weigh any cell, otherwise. Two files that say the
// same of all addresses have the same one.
func (m *Map) Digest() uint64 {
	h := sha256.New()
	var b []byte
	for _, c := range m.cells {
		b = binary.BigEndian.AppendUint32(append(append(b, c.ID...), 0), uint32(c.Location.Lat))
		b = binary.BigEndian.AppendUint32(b, uint32(c.Location.Lon))
		b = binary.BigEndian.AppendUint64(b, uint64(c.Weight))
	}
	for _, t := range []*table{&m.v4, &m.v6} {
		b = binary.BigEndian.AppendUint64(b, uint64(len(t.steps)))
		for _, s := range t.steps {
			if len(b) >= 1<<16 { // large enough to cost nothing each, and all at once would be 100 MB of a city database
				_, _ = h.Write(b) // never fails
				b = b[:0]
			}
			b = binary.BigEndian.AppendUint64(b, uint64(s))
		}
	}
	_, _ = h.Write(b)
	return binary.BigEndian.Uint64(h.Sum(nil))
}

// Samples gives IPv4 units of each cell that has any: as many as count says, evenly spread over the
// cell's addresses. Each turn gives others.
func (m *Map) Samples(count func(regions.CellID) int, turn int) map[regions.CellID][]netip.Prefix {
	type cell struct{ size, passed, given, want uint64 }
	cells, out := make([]cell, len(m.cells)), map[regions.CellID][]netip.Prefix{}
	m.v4.each(func(number uint16, start, end uint64) { cells[number].size += end - start })
	for number := range cells {
		c := &cells[number]
		c.want = min(c.size, uint64(max(0, count(m.cells[number].ID))))
	}
	// Steps of the golden ratio, in thousandths, come near to no place twice for long.
	phase := uint64(500+turn%1000*618) % 1000
	m.v4.each(func(number uint16, start, end uint64) {
		c := &cells[number]
		for ; number != unknown && c.given < c.want; c.given++ {
			at := c.size * (1000*c.given + phase) / (1000 * c.want) // among the cell's units
			if at >= c.passed+end-start {
				break
			}
			var addr [4]byte
			binary.BigEndian.PutUint32(addr[:], uint32(start+at-c.passed)<<(32-regions.UnitBits4))
			id := m.cells[number].ID
			out[id] = append(out[id], netip.PrefixFrom(netip.AddrFrom4(addr), regions.UnitBits4))
		}
		c.passed += end - start
	})
	return out
}

// Locate says which unit and cell an address is in, and the largest block
// around it of which the same holds, within the limits for scopes. The scopes
// of two addresses are equal or disjoint. An address that the database does not
// know, or knows under a code that is no country's, is in the unknown cell; its
// scope is the block around it of which nothing is known. Where networks are
// finer than units, the network of the unit's first address speaks for it all.
//
// IPv4 that is embedded in IPv6 by tunnels (6to4, Teredo, NAT64) is not looked
// into: the address of a relay does not say where the client is.
func (m *Map) Locate(addr netip.Addr) regions.Client {
	cell, unit, bits := m.Find(addr)
	if !unit.IsValid() {
		return regions.Client{Cell: regions.UnknownCell}
	}
	scope, err := unit.Addr().Prefix(bits)
	if err != nil { // the table has no such bits
		scope = unit
	}
	return regions.Client{Unit: unit, Cell: m.cells[cell].ID, Scope: scope}
}

// Cell is that of [Map.Locate], without the rest.
func (m *Map) Cell(addr netip.Addr) regions.CellID {
	cell, _, _ := m.Find(addr)
	return m.cells[cell].ID
}

// Source names who says where an address is: the database, or the operator where she says otherwise, or
// what regions have measured.
func (m *Map) Source(addr netip.Addr) string {
	cell, unit, _ := m.Find(addr)
	if !unit.IsValid() {
		return ""
	}
	switch id := m.cells[cell].ID; {
	case id.Nearer() != "":
		return m.before.Source(addr) + "; this network has a lower measured RTT to " + string(id.Nearer()) + ", or is being measured there"
	case id.Home() != id:
		return "measured RTTs, which are too low for " + string(id.Home()) + ", where " + m.before.Source(addr) + " places it"
	}
	base, at := &m.base4, number(unit.Addr())
	if unit.Addr().Is6() {
		base = &m.base6
	}
	if base.at(at) != cell {
		return "director.geo.overrides"
	}
	return "database " + m.kind + " of " + m.built.UTC().Format(time.DateOnly)
}

// Find is [Map.Locate] in numbers: that of the cell in [Map.Numbered], and the length of the
// scope. An address that is not valid has no unit.
func (m *Map) Find(addr netip.Addr) (cell uint16, unit netip.Prefix, scope int) {
	unit = regions.Unit(addr)
	if !unit.IsValid() {
		return unknown, unit, 0
	}
	first := unit.Addr()
	t := &m.v6
	if first.Is4() {
		t = &m.v4
	}
	cell, scope = t.find(number(first))
	return cell, unit, scope
}

// Numbered are all cells by the numbers that [Map.Find] gives. They are not to be changed.
func (m *Map) Numbered() []regions.Cell { return m.cells }

// number is an address's unit as a number: its first 24 bits, or 48 for IPv6.
func number(addr netip.Addr) uint64 {
	if addr.Is4() {
		b := addr.As4()
		return uint64(binary.BigEndian.Uint32(b[:])) >> (32 - regions.UnitBits4)
	}
	b := addr.As16()
	return binary.BigEndian.Uint64(b[:8]) >> (64 - regions.UnitBits6)
}

func sortCells(cells []regions.Cell) []regions.Cell {
	return slices.SortedFunc(slices.Values(cells), func(a, b regions.Cell) int { return cmp.Compare(a.ID, b.ID) })
}
