package regions

import (
	"encoding/binary"
	"math/bits"
	"net/netip"
	"strings"
)

// The unit of decision: addresses that are never told apart. A /24 and a /48
// are what public resolvers send at the finest (RFC 7871 section 11.1 advises
// them for privacy) and what networks route at the finest.
const (
	UnitBits4 = 24
	UnitBits6 = 48
)

// Unit is the block of addresses that an address is decided with: its /24, or
// its /48 for IPv6. An IPv4 address in IPv6 form counts as IPv4. It is applied
// to ECS prefixes, source addresses and forwarded addresses alike, before
// geography, hash and decision. The unit of an invalid address is the zero
// prefix.
func Unit(addr netip.Addr) netip.Prefix {
	if addr = addr.Unmap(); addr.Is4() { // in one go: every question needs it
		b := addr.As4()
		return netip.PrefixFrom(netip.AddrFrom4([4]byte{b[0], b[1], b[2]}), UnitBits4)
	}
	p, err := addr.WithZone("").Prefix(UnitBits6)
	if err != nil {
		return netip.Prefix{}
	}
	return p
}

// Scouts is of how many units one is a scout: 1.6 % are. With fewer, more countries would have less than the
// three by which their place is known.
const Scouts = 1 << scoutBits

// scoutBits are by how many bits a unit is longer than the block in which it is the one scout.
const scoutBits = 6

// Scout reports whether a unit is among the few that are sent to a region only so that it is known how far
// that is from their place, and the length of the largest block around it in which all units are or none
// is. It is the same everywhere and always, so that all directors send the same ones, and who counts
// clients knows them.
func Scout(unit netip.Prefix) (scout bool, scope int) {
	var number uint64
	if a := unit.Addr(); a.Is4() {
		b := a.As4()
		number = uint64(binary.BigEndian.Uint32(b[:])) >> (32 - UnitBits4)
	} else {
		b := a.As16()
		number = binary.BigEndian.Uint64(b[:8]) >> (64 - UnitBits6)
	}
	// Which one it is of a block is drawn by the block's number: by its product with the golden ratio, whose
	// first bits are spread evenly.
	drawn := number >> scoutBits * 0x9e3779b97f4a7c15 >> (64 - scoutBits)
	differs := bits.Len64(number%Scouts ^ drawn)
	return differs == 0, unit.Bits() - max(0, differs-1)
}

// CellID names clients that are treated alike: a country's code, or an
// operator's CIDR.
type CellID string

// Country reports whether a cell is a country or a part of one ("US", "US-CA"), which are where the map
// has them. All others are an operator's.
func (id CellID) Country() bool {
	code, _, _ := strings.Cut(string(id), "-")
	return len(code) == 2 && code == strings.ToUpper(code) && id.Home() == id
}

// CellBeside is the cell of those whom the map has in another one, and who are measured to be beside a
// region: "AU@us-west".
func CellBeside(home CellID, region ID) CellID { return home + "@" + CellID(region) }

// CellNearer is the cell of those of a country who are nearer to a region than to the one where the others go:
// "US~us-west".
func CellNearer(home CellID, region ID) CellID { return home + "~" + CellID(region) }

// Nearer is the region of a cell that [CellNearer] gives, and empty for all others.
func (id CellID) Nearer() ID {
	_, region, _ := strings.Cut(string(id), "~")
	return ID(region)
}

// OfMany is the cell by which an address is answered that stands for many: what is nearer to a resolver's
// network need not be to its clients.
func (id CellID) OfMany() CellID {
	home, _, _ := strings.Cut(string(id), "~")
	return CellID(home)
}

// Home is where the map has a cell's clients, which is what rules for them go by: the cell itself, but
// for those that [CellBeside] and [CellNearer] give.
func (id CellID) Home() CellID {
	if i := strings.IndexAny(string(id), "@~"); i >= 0 {
		return id[:i]
	}
	return id
}

// UnknownCell holds the clients of whom no place is known. It is equally far
// from every region.
const UnknownCell CellID = "unknown"

// Cell is a set of clients that are treated alike.
type Cell struct {
	ID       CellID
	Location Location
	// Known is false where the cell has no place: equally far from all.
	Known bool
	// Weight is the share of all clients that live here before anything was
	// measured, in any unit common to all cells.
	Weight int64
	// Towns are where the people of a wide cell live; none if all are about at its location. They are
	// not to be changed.
	Towns []Town `json:",omitempty"`
}

// Town is a city with all who live within [TownRadius] of it.
type Town struct {
	At    Location
	Share Permille // of its cell's people
}

// TownRadius is in metres: 5 ms of a round trip, for less than which nobody is sent elsewhere.
const TownRadius = 300_000

// CellAt is the cell of those clients that are where a region is, its own gateways
// among them.
func CellAt(region ID) CellID { return CellID("region:" + region) }

// Trip is the round trip between two regions as members of the fleet measured it, or
// made it out from what they measured of others.
type Trip struct {
	A, B ID // in the order of their names
	RTT  Micros
	// Error is by how much of itself the time is wrong as a rule; at most [Whole].
	Error Permille
}

// Reach is how far the clients of a cell are from a region, as their connections to it
// show.
type Reach struct {
	Cell   CellID
	Region ID
	RTT    Micros // the median of the blocks of addresses that it is known of; 0 if it is of none
	Blocks int    // how many these are, or are spoken for by scouts
	Others int    // how many more the cell's clients are known to come from
	// Scouts is set if the cell has as many scouts ([Scout]) as can speak for it, and Tried if they have been
	// at the region.
	Scouts, Tried bool
}

// Client is who asks, as far as a decision cares.
type Client struct {
	Unit netip.Prefix
	Cell CellID
	// Scope is the block around Unit in which every address is in the same
	// cell; it has at most the unit's bits.
	Scope netip.Prefix
	// Turn counts the answers of an address that stands for many clients, as that of a resolver
	// which does not say for whom it asks. It is 0 for a client of its own.
	Turn uint64
}
