package geo

import (
	"cmp"
	"fmt"
	"math/bits"
	"net/netip"
	"slices"
	"sort"

	"github.com/rhumb-lb/rhumb/regions"
)

// table is a step function from units to cells: each step reaches to the start
// of the next. Neighbouring steps differ, and the first starts at 0, so that the
// block around a unit that is all one cell can be read off the two ends of its
// step.
type table struct {
	bits  int // of a unit
	min   int // bits of the shortest scope
	steps []step
	// index is, by a unit's first indexBits, the first step that starts there or later; nil
	// before the table is in use.
	index []uint32
}

// step is where a cell begins: the first unit, and behind it the cell in the last 16 bits, so that
// one look at memory finds both. Units have 48 bits at most.
type step uint64

func (s step) start() uint64 { return uint64(s) >> 16 }
func (s step) cell() uint16  { return uint16(s) }

// indexBits leave a few steps to search among in the busiest part of IPv4, and an index of
// 256 KiB that caches hold.
const indexBits = 16

// rest is how many bits of a unit the index leaves.
func (t *table) rest() int { return max(0, t.bits-indexBits) }

// indexed is the table with its index.
func (t table) indexed() table {
	t.index = make([]uint32, t.end()>>t.rest()+1)
	at := 0
	for first := range t.index {
		for at < len(t.steps) && t.steps[at].start() < uint64(first)<<t.rest() {
			at++
		}
		t.index[first] = uint32(at)
	}
	return t
}

func newTable(family int) table {
	if family == 4 {
		return table{bits: regions.UnitBits4, min: minScope4}
	}
	return table{bits: regions.UnitBits6, min: minScope6}
}

// end is the first number behind the last unit.
func (t *table) end() uint64 { return 1 << t.bits }

// each tells the steps in order, each with its end.
func (t *table) each(tell func(cell uint16, start, end uint64)) {
	for i, s := range t.steps {
		end := t.end()
		if i+1 < len(t.steps) {
			end = t.steps[i+1].start()
		}
		tell(s.cell(), s.start(), end)
	}
}

// find gives the cell of a unit and the length of its scope.
//
// Scopes are equal or disjoint: each is the largest aligned block around its
// unit within one step, or the block of the shortest length. Of two aligned
// blocks that meet, one holds the other; both lie in one step, so neither could
// be the smaller one and the largest.
func (t *table) find(unit uint64) (cell uint16, scope int) {
	first := unit >> t.rest()
	// The last step that starts at the unit or before it.
	i, end := int(t.index[first])-1, int(t.index[first+1])
	for i+1 < end {
		if middle := int(uint(i+1+end) >> 1); t.steps[middle].start() <= unit {
			i = middle
		} else {
			end = middle
		}
	}
	// A block of 2^k units excludes a unit if the two differ above the last k bits.
	k := t.bits - t.min
	if start := t.steps[i].start(); start > 0 {
		k = min(k, bits.Len64(unit^(start-1))-1)
	}
	if i+1 < len(t.steps) {
		k = min(k, bits.Len64(unit^t.steps[i+1].start())-1)
	}
	return t.steps[i].cell(), t.bits - k
}

// at is the cell of a unit, also while the table has no index.
func (t *table) at(unit uint64) uint16 {
	return t.steps[sort.Search(len(t.steps), func(i int) bool { return t.steps[i].start() > unit })-1].cell()
}

// step appends a step. Starts must rise; one that starts where the last does
// replaces it.
func (t *table) step(start uint64, cell uint16) {
	if n := len(t.steps); n > 0 && t.steps[n-1].start() == start {
		t.steps = t.steps[:n-1]
	}
	if n := len(t.steps); n == 0 || t.steps[n-1].cell() != cell {
		t.steps = append(t.steps, step(start<<16|uint64(cell)))
	}
}

// renumbered is the table with other numbers for its cells.
func (t table) renumbered(to []uint16) table {
	out := table{bits: t.bits, min: t.min}
	for _, s := range t.steps {
		out.step(s.start(), to[s.cell()])
	}
	return out
}

// filler builds a table from the networks of a database, which come in order of
// address and leave gaps.
type filler struct {
	table
	next uint64 // the first unit that nothing was said of yet
}

// add says that a network is in a cell. Of a network that is finer than a unit,
// only the unit's first address counts.
func (f *filler) add(p netip.Prefix, cell uint16) error {
	start, size := number(p.Addr()), uint64(1)
	if p.Bits() < f.bits {
		size <<= f.bits - p.Bits()
	}
	if p.Bits() > f.bits && regions.Unit(p.Addr()).Addr() != p.Addr() {
		return nil
	}
	if start < f.next {
		return fmt.Errorf("network %s is out of order", p)
	}
	if start > f.next || len(f.steps) == 0 {
		f.step(f.next, unknown)
	}
	f.step(start, cell)
	f.next = start + size
	return nil
}

// done closes the last gap.
func (f *filler) done() table {
	if f.next < f.end() || len(f.steps) == 0 {
		f.step(f.next, unknown)
	}
	return f.table
}

// span is a stretch of units that an override puts into a cell.
type span struct {
	start, end uint64
	cell       uint16
}

// overlay lays spans over the table. Any two spans are disjoint or one holds the
// other, as prefixes do; the inner one wins.
func (t *table) overlay(spans []span) table {
	slices.SortFunc(spans, func(a, b span) int { // an outer one before its inner ones
		return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(b.end, a.end))
	})
	var edges []uint64
	for _, s := range t.steps {
		edges = append(edges, s.start())
	}
	for _, s := range spans {
		edges = append(edges, s.start)
		if s.end < t.end() {
			edges = append(edges, s.end)
		}
	}
	slices.Sort(edges)
	out := table{bits: t.bits, min: t.min}
	var open []span // those that hold the edge, the innermost last
	below := 0
	for _, edge := range slices.Compact(edges) {
		for below+1 < len(t.steps) && t.steps[below+1].start() <= edge {
			below++
		}
		for len(open) > 0 && open[len(open)-1].end <= edge {
			open = open[:len(open)-1]
		}
		for len(spans) > 0 && spans[0].start == edge {
			open, spans = append(open, spans[0]), spans[1:]
		}
		cell := t.steps[below].cell()
		if len(open) > 0 {
			cell = open[len(open)-1].cell
		}
		out.step(edge, cell)
	}
	return out
}

// inserted is the table with some spans in it, which are in order and apart. It costs little more than
// to copy the table, where [table.overlay] looks at each step.
func (t *table) inserted(spans []span) table {
	out := table{bits: t.bits, min: t.min, steps: make([]step, 0, len(t.steps)+2*len(spans))}
	at := 0 // the first step that is not yet in
	from := func(unit uint64) int {
		return at + sort.Search(len(t.steps)-at, func(i int) bool { return t.steps[at+i].start() >= unit })
	}
	for _, s := range spans {
		next := from(s.start)
		out.steps = append(out.steps, t.steps[at:next]...)
		out.step(s.start, s.cell)
		if at = from(s.end + 1); s.end < t.end() {
			out.step(s.end, t.steps[at-1].cell())
		}
	}
	out.steps = append(out.steps, t.steps[at:]...)
	return out
}
