// Package geo maps client addresses to cells: groups of clients that are routed together. A cell is a country, a
// state or province of a large country, or an operator-defined set of prefixes.
//
// The binary embeds a country database and population-weighted centroids (see data/NOTICE.md). Operators can
// supply their own databases in MaxMind DB format. A [Map] is immutable: to update it, build another and swap the
// pointer.
package geo

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
	"runtime"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Map maps client prefixes (/24 or /48) to cells. It is immutable, safe for concurrent use, and keeps no reference
// to the database file.
type Map struct {
	databases []Database  // in order of precedence
	cells     []core.Cell // indexed by the tables; cells[0] is the unknown cell
	// v4 and v6 are the databases with operator overrides and RTT-based corrections ([Move]) applied; base4 and base6
	// are the databases alone.
	v4, v6       table
	base4, base6 table
	// origin4 and origin6 map a prefix to 1 plus the index of the database that locates it, or to 0.
	origin4, origin6 table
	base             []core.Cell   // cells without overrides
	parts            []core.CellID // see [Map.Parts]
	// sorted is cells in order of ID.
	sorted []core.Cell
	// declared4 and declared6 map overridden prefixes to 1. before is the map without moves, or nil if there are
	// none.
	declared4, declared6 table
	before               *Map
	moved                int
}

// Minimum lengths of a scope, the block of addresses for which a DNS answer is valid (RFC 7871).
// With shorter scopes a resolver could reuse one answer for a large part of the world.
const (
	// minScope4 is the shortest IPv4 scope. A /8 is the largest block that IANA has given to one holder.
	minScope4 = 8
	// minScope6 is the shortest IPv6 scope. It approximates the largest provider allocation, usually a /20 (the
	// embedded database has 240e::/18 and 2001:8000::/19). Larger uniform ranges are unallocated or registry
	// placeholders.
	minScope6 = 20
)

// MaxFileSize limits the size of a database file, to twice that of the largest city databases.
const MaxFileSize = 1 << 30

// Open validates and reads a city or country database in MaxMind DB format, with the schema of MaxMind, DB-IP,
// IP2Location, IPinfo or ip-location-db. It does not retain data. Non-routable addresses and those that the
// database lacks are in the unknown cell; see [Merge] for a fallback.
//
// Subdivisions in wanted ("DE-BY") become cells if the database has them; others do if they are far from their
// country's centroid.
func Open(data []byte, wanted ...core.CellID) (*Map, error) {
	countries, err := centroids()
	if err != nil {
		return nil, err
	}
	parts := newParts(countries, wanted)
	l, err := readLayer(data, parts)
	if err != nil {
		return nil, err
	}
	return newMap([]layer{l}, parts), nil
}

// Kind returns the type of the first database, such as "GeoLite2-Country".
func (m *Map) Kind() string { return m.databases[0].Kind }

// Built returns the build time of the first database.
func (m *Map) Built() time.Time { return m.databases[0].Built }

// Databases describes the map's databases, in order of precedence.
func (m *Map) Databases() []Database { return slices.Clone(m.databases) }

// Parts returns the country subdivisions in the databases, sorted and named as in policies: "GB-ENG", "GB-LND". Callers must not
// modify the slice.
func (m *Map) Parts() []core.CellID { return m.parts }

// Cells returns a copy of all cells, sorted by ID: countries, subdivisions ("US-CA"), operator-defined cells and
// [core.UnknownCell]. Weights are populations.
func (m *Map) Cells() []core.Cell { return slices.Clone(m.sorted) }

// Digest returns a hash of the cells and the address mapping, independent of the file's encoding.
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
			if len(b) >= 1<<16 { // hash in chunks: a city database would need a 100 MB buffer
				_, _ = h.Write(b) // never fails
				b = b[:0]
			}
			b = binary.BigEndian.AppendUint64(b, uint64(s))
		}
	}
	_, _ = h.Write(b)
	return binary.BigEndian.Uint64(h.Sum(nil))
}

// Samples returns up to count(cell) IPv4 /24 prefixes per cell, evenly spread over its addresses. Each value of
// turn selects different ones.
func (m *Map) Samples(count func(core.CellID) int, turn int) map[core.CellID][]netip.Prefix {
	// The cell's /24 prefixes in total and so far, and its samples so far and in total.
	type cell struct{ size, passed, given, want uint64 }
	cells, out := make([]cell, len(m.cells)), map[core.CellID][]netip.Prefix{}
	m.v4.each(func(number uint16, start, end uint64) { cells[number].size += end - start })
	for number := range cells {
		c := &cells[number]
		c.want = min(c.size, uint64(max(0, count(m.cells[number].ID))))
	}
	// phase is the position of each sample within its interval, in thousandths. Advancing it by the golden ratio,
	// 0.618, on each turn keeps successive samples far apart.
	phase := uint64(500+turn%1000*618) % 1000
	m.v4.each(func(number uint16, start, end uint64) {
		c := &cells[number]
		for ; number != unknown && c.given < c.want; c.given++ {
			at := c.size * (1000*c.given + phase) / (1000 * c.want) // index among the cell's prefixes
			if at >= c.passed+end-start {
				break
			}
			var addr [4]byte
			binary.BigEndian.PutUint32(addr[:], uint32(start+at-c.passed)<<(32-core.UnitBits4))
			id := m.cells[number].ID
			out[id] = append(out[id], netip.PrefixFrom(netip.AddrFrom4(addr), core.UnitBits4))
		}
		c.passed += end - start
	})
	return out
}

// Locate returns an address's client prefix, cell and scope. The scope is the largest enclosing block within one
// cell, subject to the minimum lengths; any two scopes are equal or disjoint. Addresses without a country are in
// the unknown cell. If the database splits a client prefix, the first network with a location decides.
//
// IPv4 addresses embedded by 6to4, Teredo or NAT64 are not extracted: a relay's address does not locate the
// client.
func (m *Map) Locate(addr netip.Addr) core.Client {
	cell, unit, bits := m.Find(addr)
	if !unit.IsValid() {
		return core.Client{Cell: core.UnknownCell}
	}
	scope, err := unit.Addr().Prefix(bits)
	if err != nil { // unreachable: the table returns valid lengths
		scope = unit
	}
	return core.Client{Unit: unit, Cell: m.cells[cell].ID, Scope: scope}
}

// Cell returns the cell of an address.
func (m *Map) Cell(addr netip.Addr) core.CellID {
	cell, _, _ := m.Find(addr)
	return m.cells[cell].ID
}

// Source describes where an address's location comes from: the database, an override or RTT measurements.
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
	base, origin, at := &m.base4, &m.origin4, number(unit.Addr())
	if unit.Addr().Is6() {
		base, origin = &m.base6, &m.origin6
	}
	if base.at(at) != cell {
		return "director.geo.overrides"
	}
	db := m.databases[max(1, origin.at(at))-1] // an address without a location is attributed to the first
	return "database " + db.Kind + " of " + db.Built.Format(time.DateOnly)
}

// Find is like [Map.Locate] but returns an index into [Map.Numbered] and the scope length. unit is invalid if addr
// is.
func (m *Map) Find(addr netip.Addr) (cell uint16, unit netip.Prefix, scope int) {
	unit = core.Unit(addr)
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

// Prefetch brings the entries for addrs into the processor's cache. A lookup waits for two cache misses in
// turn, in the index and in the steps. Short loops of independent loads let the misses of many addresses overlap.
func (m *Map) Prefetch(addrs []netip.Addr) {
	const group = 32
	for some := range slices.Chunk(addrs, group) {
		var lookups [group]struct {
			steps []step
			entry *uint32 // in the index
			at    uint32  // in steps
		}
		all := lookups[:len(some)]
		for i, addr := range some {
			t := &m.v6
			if addr = addr.Unmap(); addr.Is4() {
				t = &m.v4
			}
			all[i].steps, all[i].entry = t.steps, &t.index[number(addr)>>t.unindexedBits()]
		}
		for i := range all {
			all[i].at = *all[i].entry
		}
		var loaded step
		for i := range all {
			const line = 8 // steps per cache line
			steps, at := all[i].steps, int(all[i].at)
			loaded += steps[max(at-1, 0)] + steps[min(at-1+line, len(steps)-1)]
		}
		runtime.KeepAlive(loaded)
	}
}

// Numbered returns the cells as indexed by [Map.Find]. Callers must not modify the slice.
func (m *Map) Numbered() []core.Cell { return m.cells }

// number returns the first 24 bits of an IPv4 address or the first 48 of an IPv6 address.
func number(addr netip.Addr) uint64 {
	if addr.Is4() {
		b := addr.As4()
		return uint64(binary.BigEndian.Uint32(b[:])) >> (32 - core.UnitBits4)
	}
	b := addr.As16()
	return binary.BigEndian.Uint64(b[:8]) >> (64 - core.UnitBits6)
}

func sortCells(cells []core.Cell) []core.Cell {
	return slices.SortedFunc(slices.Values(cells), func(a, b core.Cell) int { return cmp.Compare(a.ID, b.ID) })
}
