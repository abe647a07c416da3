package geo

import (
	"cmp"
	"fmt"
	"maps"
	"math/bits"
	"net/netip"
	"slices"
	"sort"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// table is a step function from units (client prefixes as integers) to cells. The first step starts at 0 and
// adjacent steps differ, so a unit's scope follows from the bounds of its step.
type table struct {
	bits  int // length of a client prefix
	min   int // bits of the shortest scope
	steps []step
	// index maps a unit's top indexBits to the first step at or after them. It is nil until indexed is called.
	index []uint32
}

// step packs a range's first unit (at most 48 bits) and its cell (the low 16 bits) into one word.
type step uint64

func (s step) start() uint64 { return uint64(s) >> 16 }
func (s step) cell() uint16  { return uint16(s) }

// indexBits is the number of leading bits of a unit that select an entry of [table.index]. 16 bits give a
// cache-friendly index of 256 KiB and leave few steps to search even in dense IPv4 ranges.
const indexBits = 16

// unindexedBits returns the number of low bits that the index does not cover.
func (t *table) unindexedBits() int { return max(0, t.bits-indexBits) }

// indexed returns t with its index built.
func (t table) indexed() table {
	t.index = make([]uint32, t.end()>>t.unindexedBits()+1)
	at := 0
	for first := range t.index {
		for at < len(t.steps) && t.steps[at].start() < uint64(first)<<t.unindexedBits() {
			at++
		}
		t.index[first] = uint32(at)
	}
	return t
}

func newTable(family int) table {
	if family == 4 {
		return table{bits: core.UnitBits4, min: minScope4}
	}
	return table{bits: core.UnitBits6, min: minScope6}
}

// emptyTable returns a table in which every unit is in the unknown cell.
func emptyTable(family int) table {
	t := newTable(family)
	t.step(0, unknown)
	return t
}

func (t *table) isIPv4() bool { return t.bits == core.UnitBits4 }

// locatesAny reports whether any unit is outside the unknown cell.
func (t *table) locatesAny() bool { return len(t.steps) > 1 || t.steps[0].cell() != unknown }

// end returns one past the last unit.
func (t *table) end() uint64 { return 1 << t.bits }

// each visits the ranges in order.
func (t *table) each(visit func(cell uint16, start, end uint64)) {
	for i, s := range t.steps {
		end := t.end()
		if i+1 < len(t.steps) {
			end = t.steps[i+1].start()
		}
		visit(s.cell(), s.start(), end)
	}
}

// find returns a unit's cell and scope length.
//
// A scope is the largest aligned block around the unit within its step, limited by t.min. Scopes are equal or
// disjoint: overlapping aligned blocks nest, and the inner one would not be the largest.
func (t *table) find(unit uint64) (cell uint16, scope int) {
	first := unit >> t.unindexedBits()
	// The last step that starts at the unit or before it.
	i, end := int(t.index[first])-1, int(t.index[first+1])
	for i+1 < end {
		if middle := int(uint(i+1+end) >> 1); t.steps[middle].start() <= unit {
			i = middle
		} else {
			end = middle
		}
	}
	// The aligned block of 2^k units around unit excludes a neighbouring step if that step's closest
	// unit differs from unit above the low k bits.
	k := t.bits - t.min
	if start := t.steps[i].start(); start > 0 {
		k = min(k, bits.Len64(unit^(start-1))-1)
	}
	if i+1 < len(t.steps) {
		k = min(k, bits.Len64(unit^t.steps[i+1].start())-1)
	}
	return t.steps[i].cell(), t.bits - k
}

// at returns a unit's cell without using the index.
func (t *table) at(unit uint64) uint16 {
	return t.steps[sort.Search(len(t.steps), func(i int) bool { return t.steps[i].start() > unit })-1].cell()
}

// step appends a step. Starts must not decrease; an equal start replaces the last step.
func (t *table) step(start uint64, cell uint16) {
	if n := len(t.steps); n > 0 && t.steps[n-1].start() == start {
		t.steps = t.steps[:n-1]
	}
	if n := len(t.steps); n == 0 || t.steps[n-1].cell() != cell {
		t.steps = append(t.steps, step(start<<16|uint64(cell)))
	}
}

// renumbered returns t with each cell index i replaced by to[i].
func (t table) renumbered(to []uint16) table {
	out := table{bits: t.bits, min: t.min}
	for _, s := range t.steps {
		out.step(s.start(), to[s.cell()])
	}
	return out
}

// coverage returns t with every cell but the unknown one replaced by mark.
func (t table) coverage(mark uint16) table {
	out := table{bits: t.bits, min: t.min}
	for _, s := range t.steps {
		if s.cell() == unknown {
			out.step(s.start(), unknown)
		} else {
			out.step(s.start(), mark)
		}
	}
	return out
}

// filledFrom returns t with its unknown ranges replaced by the cells that other has there.
func (t table) filledFrom(other table) table {
	out := table{bits: t.bits, min: t.min}
	next := 0 // first step of other that has not been passed
	t.each(func(cell uint16, start, end uint64) {
		if cell != unknown {
			out.step(start, cell)
			return
		}
		for next < len(other.steps) && other.steps[next].start() <= start {
			next++
		}
		out.step(start, other.steps[next-1].cell())
		for ; next < len(other.steps) && other.steps[next].start() < end; next++ {
			out.step(other.steps[next].start(), other.steps[next].cell())
		}
	})
	return out
}

// filler builds a table from networks in address order, filling gaps with the unknown cell.
type filler struct {
	table
	next uint64 // first unassigned unit
}

// add assigns a network to a cell. Of several networks within one client prefix, the first with a location decides.
func (f *filler) add(p netip.Prefix, cell uint16) error {
	start, size := number(p.Addr()), uint64(1)
	if p.Bits() < f.bits {
		size <<= f.bits - p.Bits()
	}
	if p.Bits() > f.bits && core.Unit(p.Addr()).Addr() != p.Addr() && start < f.next {
		if f.steps[len(f.steps)-1].cell() == unknown {
			f.step(start, cell)
		}
		return nil
	}
	if start < f.next {
		return fmt.Errorf("network %s is out of order; networks must be added in ascending order", p)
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

// span assigns a range of client prefixes to a cell.
type span struct {
	start, end uint64
	cell       uint16
}

// overlay returns t with spans applied. Spans must be disjoint or nested; the innermost wins.
func (t table) overlay(spans []span) table {
	bySize := map[uint64][]span{} // spans of one size are disjoint
	for _, s := range spans {
		bySize[s.end-s.start] = append(bySize[s.end-s.start], s)
	}
	for _, size := range slices.Backward(slices.Sorted(maps.Keys(bySize))) {
		slices.SortFunc(bySize[size], func(a, b span) int { return cmp.Compare(a.start, b.start) })
		t = t.inserted(bySize[size])
	}
	return t
}

// inserted returns t with sorted, disjoint spans applied. It costs little more than a copy.
func (t *table) inserted(spans []span) table {
	out := table{bits: t.bits, min: t.min, steps: make([]step, 0, len(t.steps)+2*len(spans))}
	at := 0 // first step not yet copied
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
