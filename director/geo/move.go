package geo

import (
	"math"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Move reassigns a client prefix to another cell, because measured round-trip times contradict its GeoIP location.
type Move struct {
	Unit netip.Prefix
	Cell core.CellID   // from [core.CellBeside] or [core.CellNearer]
	At   core.Location // location of Cell
}

// WithMoves returns a map in which the given moves replace any earlier ones. They must be sorted by
// prefix. A move is skipped if its prefix is overridden, or if the prefix is no longer in the cell
// that it was moved from, as happens when the database changes.
func (m *Map) WithMoves(moves []Move) *Map {
	if m.before != nil {
		m = m.before
	}
	if len(moves) == 0 {
		return m
	}
	out := *m
	out.before, out.cells = m, slices.Clone(m.cells)
	index := map[core.CellID]uint16{}
	var v4, v6 []span
	for _, x := range moves {
		home, declared := m.Home(x.Unit.Addr())
		at, known := index[x.Cell]
		if declared || home != x.Cell.Home() || !known && len(out.cells) > math.MaxUint16 {
			continue
		}
		if !known {
			at = uint16(len(out.cells))
			index[x.Cell] = at
			// The population is unknown, so only observed demand counts for this cell.
			out.cells = append(out.cells, core.Cell{ID: x.Cell, Location: x.At, Known: true})
		}
		start := number(x.Unit.Addr())
		if s := (span{start, start + 1, at}); x.Unit.Addr().Is4() {
			v4 = append(v4, s)
		} else {
			v6 = append(v6, s)
		}
	}
	out.v4, out.v6, out.sorted = m.v4.inserted(v4).indexed(), m.v6.inserted(v6).indexed(), sortCells(out.cells)
	out.moved = len(v4) + len(v6)
	return &out
}

// Moved returns the number of moved prefixes.
func (m *Map) Moved() int { return m.moved }

// Home returns an address's cell before any moves, and whether an override set it.
func (m *Map) Home(addr netip.Addr) (cell core.CellID, declared bool) {
	if m.before != nil {
		m = m.before
	}
	in, unit, _ := m.Find(addr)
	if !unit.IsValid() {
		return m.cells[in].ID, false
	}
	overridden := &m.declared6
	if unit.Addr().Is4() {
		overridden = &m.declared4
	}
	return m.cells[in].ID, overridden.at(number(unit.Addr())) == 1
}
