package core

import (
	"encoding/binary"
	"math/bits"
	"net/netip"
	"slices"
	"strings"
)

// UnitBits4 and UnitBits6 are the lengths of a client prefix (see [Unit]) in IPv4 and IPv6. Routing
// decisions are made per client prefix. /24 and /48 are the longest prefixes that are routed
// between networks. They are also the longest that public resolvers send (RFC 7871 section 11.1
// recommends them for privacy).
const (
	UnitBits4 = 24
	UnitBits6 = 48
)

// Unit returns the client prefix of addr: its /24, or its /48 for IPv6.
// IPv4-mapped addresses count as IPv4, and an invalid address yields the zero
// prefix. ECS, source and forwarded addresses are all reduced to this prefix
// before geolocation, hashing and routing.
func Unit(addr netip.Addr) netip.Prefix {
	if addr = addr.Unmap(); addr.Is4() { // fast path: runs for every DNS query
		b := addr.As4()
		return netip.PrefixFrom(netip.AddrFrom4([4]byte{b[0], b[1], b[2]}), UnitBits4)
	}
	p, err := addr.WithZone("").Prefix(UnitBits6)
	if err != nil {
		return netip.Prefix{}
	}
	return p
}

// NetworkTag is a hash of a client prefix. It is too short to identify one, and is never 0 for a valid prefix.
type NetworkTag uint16

// TagOf returns the tag of the client prefix that contains addr, or 0 if addr is invalid.
func TagOf(addr netip.Addr) NetworkTag {
	if !addr.IsValid() {
		return 0
	}
	b := Unit(addr).Addr().As16()
	number := binary.BigEndian.Uint64(b[:8])>>(64-UnitBits6) | binary.BigEndian.Uint64(b[8:])>>(32-UnitBits4) // one of them is 0
	return max(1, NetworkTag(number*goldenRatio>>48))
}

// NetworkTags is a small set of tags, followed by zeros.
type NetworkTags [16]NetworkTag

// Add adds a tag if there is room for it.
func (s *NetworkTags) Add(tag NetworkTag) {
	if i := slices.IndexFunc(s[:], func(t NetworkTag) bool { return t == tag || t == 0 }); i >= 0 {
		s[i] = tag
	}
}

// All returns the tags in the set.
func (s *NetworkTags) All() []NetworkTag {
	if i := slices.Index(s[:], 0); i >= 0 {
		return s[:i]
	}
	return s[:]
}

// goldenRatio is the multiplier of Fibonacci hashing: the top bits of a product with it are evenly distributed.
const goldenRatio = 0x9e3779b97f4a7c15

// Scouts is the sampling ratio of exploration traffic, which directors send to a region only to
// measure the RTT. One client prefix in 64 (1.6%) is used for it; see [Scout]. With fewer, more
// countries would lack the three prefixes needed to measure their RTT.
const Scouts = 1 << scoutBits

// scoutBits is log2 of [Scouts]. Each aligned block of Scouts adjacent client prefixes contains
// exactly one exploration prefix.
const scoutBits = 6

// Scout reports whether a client prefix carries exploration traffic, which directors send to a
// region only to measure the RTT. scope is the length of the widest enclosing prefix whose client
// prefixes all get the same result. The choice is deterministic, so all directors and agents agree
// on it.
func Scout(unit netip.Prefix) (scout bool, scope int) {
	var number uint64
	if a := unit.Addr(); a.Is4() {
		b := a.As4()
		number = uint64(binary.BigEndian.Uint32(b[:])) >> (32 - UnitBits4)
	} else {
		b := a.As16()
		number = binary.BigEndian.Uint64(b[:8]) >> (64 - UnitBits6)
	}
	drawn := number >> scoutBits * goldenRatio >> (64 - scoutBits) // the block's exploration prefix
	differs := bits.Len64(number%Scouts ^ drawn)
	return differs == 0, unit.Bits() - max(0, differs-1)
}

// CellID names a cell, a group of clients that are routed alike. It is
// typically a country code or an operator-configured CIDR.
type CellID string

// Country reports whether the cell is a country or subdivision ("US", "US-CA")
// from the geolocation database, rather than a configured or derived cell.
func (id CellID) Country() bool {
	code, _, _ := strings.Cut(string(id), "-")
	return len(code) == 2 && code == strings.ToUpper(code) && id.Home() == id
}

// CellBeside returns the cell, such as "AU@us-west", for clients that the geolocation database puts
// in cell home, but whose measured RTT shows that they are next to the given region.
func CellBeside(home CellID, region RegionID) CellID { return home + "@" + CellID(region) }

// CellNearer returns the cell, such as "US~us-west", for those clients in cell home that are closer
// to the given region than to the region that serves home's other clients.
func CellNearer(home CellID, region RegionID) CellID { return home + "~" + CellID(region) }

// Nearer returns the region of a cell created by [CellNearer], or "" for any
// other cell.
func (id CellID) Nearer() RegionID {
	_, region, _ := strings.Cut(string(id), "~")
	return RegionID(region)
}

// OfMany returns the cell to use for an address that represents many clients, such as a resolver's.
// It drops the [CellNearer] suffix, because a region close to a resolver need not be close to that
// resolver's clients.
func (id CellID) OfMany() CellID {
	home, _, _ := strings.Cut(string(id), "~")
	return CellID(home)
}

// Home returns the cell without any suffix added by [CellBeside] or
// [CellNearer]. Routing rules match on this cell.
func (id CellID) Home() CellID {
	if i := strings.IndexAny(string(id), "@~"); i >= 0 {
		return id[:i]
	}
	return id
}

// UnknownCell holds clients whose location is unknown. It is equally far from
// every region.
const UnknownCell CellID = "unknown"

// Cell is a group of clients that are routed alike.
type Cell struct {
	ID       CellID   `json:"ID"`
	Location Location `json:"Location"`
	// Known is false if the cell has no location. It is then equally far from
	// every region.
	Known bool `json:"Known"`
	// Weight is the cell's estimated share of clients, used until demand is
	// measured. Only the ratios between cells matter.
	Weight int64 `json:"Weight"`
	// Towns are the population centers of a large cell. The slice is empty if
	// all clients are near Location, and must not be modified.
	Towns []Town `json:"Towns,omitempty"`
}

// Town is a population center: a city and the area within [TownRadius] of it.
type Town struct {
	At    Location `json:"At"`
	Share Permille `json:"Share"` // fraction of the cell's population
}

// TownRadius is the radius of a [Town] in meters. That distance corresponds to 5 ms of RTT, the
// smallest gain for which clients are rerouted.
const TownRadius = 300_000

// CellAt returns the cell of clients located at a region, including that
// region's gateways.
func CellAt(region RegionID) CellID { return CellID("region:" + region) }

// Trip is the RTT between two regions, measured directly or estimated from
// other measurements.
type Trip struct {
	A   RegionID `json:"A"`
	B   RegionID `json:"B"` // sorts after A
	RTT Micros   `json:"RTT"`
	// Error is the typical relative error of RTT, at most [Whole].
	Error Permille `json:"Error"`
}

// Reach is the RTT between a cell's clients and a region, measured on their
// connections.
type Reach struct {
	Cell   CellID   `json:"Cell"`
	Region RegionID `json:"Region"`
	RTT    Micros   `json:"RTT"`    // median over the measured client prefixes; 0 if there are none
	Blocks int      `json:"Blocks"` // number of client prefixes that were measured, or are represented by exploration traffic
	Others int      `json:"Others"` // number of other client prefixes known to have clients in the cell
	// Scouts is set if the cell has enough exploration prefixes ([Scout]) to represent it. Tried is
	// set once traffic from those prefixes has reached the region.
	Scouts bool `json:"Scouts"`
	Tried  bool `json:"Tried"`
}

// Client holds the attributes of a client that affect routing.
type Client struct {
	Unit netip.Prefix `json:"Unit"`
	Cell CellID       `json:"Cell"`
	// Scope is a prefix containing Unit in which every address maps to the same
	// cell.
	Scope netip.Prefix `json:"Scope"`
	// Turn numbers the current rotation interval for an address that represents many clients, such
	// as a resolver that sends no ECS option. Such an address is assigned a region anew in each
	// interval, which spreads its clients over the planned shares. Turn is 0 for a single client.
	Turn uint64 `json:"Turn"`
}
