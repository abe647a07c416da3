package engine

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// geoMap is a director's GeoIP map: the clients' locations, plus the moves by which that director has
// reassigned client networks to other cells based on measured RTTs. Like [geo.Map], which it stands in for,
// it is immutable.
type geoMap struct {
	population *population
	moves      []geo.Move // sorted by address
}

// cells returns the population's cells and those of moved networks, sorted by ID.
func (m *geoMap) cells() []core.Cell {
	out := slices.Clone(m.population.cells)
	for _, x := range m.moves {
		if !slices.ContainsFunc(out, func(c core.Cell) bool { return c.ID == x.Cell }) {
			out = append(out, core.Cell{ID: x.Cell, Location: x.At, Known: true})
		}
	}
	slices.SortFunc(out, func(a, b core.Cell) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// search returns the index of the first move at or after addr's network, and whether that move is for
// addr's network itself.
func (m *geoMap) search(addr netip.Addr) (int, bool) {
	unit := netip.PrefixFrom(addr, core.UnitBits4).Masked().Addr()
	return slices.BinarySearchFunc(m.moves, unit, func(x geo.Move, a netip.Addr) int { return x.Unit.Addr().Compare(a) })
}

// Cell implements clientstats.Map.
func (m *geoMap) Cell(addr netip.Addr) core.CellID {
	if i, moved := m.search(addr); moved {
		return m.moves[i].Cell
	}
	return m.population.Cell(addr)
}

// Home implements clientstats.Corrected.
func (m *geoMap) Home(addr netip.Addr) (cell core.CellID, declared bool) {
	return m.population.Cell(addr), false
}

// correct applies the moves to a client: a moved network gets its new cell, and for any other network, the
// ECS scope of the answer is narrowed until it contains no moved network.
func (m *geoMap) correct(c core.Client) core.Client {
	i, moved := m.search(c.Unit.Addr())
	if moved {
		c.Cell, c.Scope = m.moves[i].Cell, c.Unit
		return c
	}
	for _, neighbor := range m.moves[max(0, i-1):min(i+1, len(m.moves))] {
		for c.Scope.Overlaps(neighbor.Unit) {
			c.Scope = netip.PrefixFrom(c.Unit.Addr(), c.Scope.Bits()+1).Masked()
		}
	}
	return c
}
