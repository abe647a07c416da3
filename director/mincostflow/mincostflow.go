// Package mincostflow is a min-cost flow solver that moves demand out of overloaded regions. It solves the
// transportation problem by network simplex (Ahuja, Magnanti and Orlin, Network Flows, 1993, chapter 11). Each full
// region has a price (its dual variable). At the optimum, all demand is assigned where cost plus price is lowest.
// The package does no I/O.
package mincostflow

import (
	"math"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Split is an assignment of cell demand to regions. [Split.Clear] updates Parts and Load.
type Split[S ~int64] struct {
	Parts [][]Part[S]     // by cell; initially the preferred assignment
	Cost  [][]core.Micros // by cell and region
	Load  []S             // by region, the sum of its parts
	Most  []S             // by region: the load limit
	Open  []bool          // by region: may receive demand
}

// Part is the amount of a cell's demand assigned to a region.
type Part[S ~int64] struct {
	Region int
	Amount S
}

// Clear moves excess demand to regions with spare capacity at minimum total cost. Regions with no capacity are
// emptied. Excess that fits nowhere stays in the overloaded regions. If costs tie, regions with lower indices
// fill first.
func (s *Split[S]) Clear() { s.clear() }

// clear returns the final tree, whose prices prove optimality, or nil if there was nothing to solve.
func (s *Split[S]) clear() *tree {
	if !s.crowded() {
		return nil
	}
	rooms := s.rooms()
	if rooms == nil {
		return nil
	}
	all, order, stay := s.groups(rooms)
	if len(all) == 0 {
		return nil
	}
	t := newTree(s.Cost, rooms)
	t.solve(all, order)
	t.breakTies()
	s.Parts, s.Load = stay, make([]S, len(s.Load))
	s.applySolution(t)
	return t
}

func (s *Split[S]) crowded() bool {
	for r, load := range s.Load {
		if load > s.Most[r] {
			return true
		}
	}
	return false
}

// maxTotal is the value at which sums saturate.
const maxTotal = math.MaxInt64 / 2

// rooms returns each region's capacity, raised if necessary so that all load fits. The missing capacity is added to
// the overloaded regions, and any remainder to the first open region. It returns nil if no region has capacity or
// the total load overflows.
func (s *Split[S]) rooms() []int64 {
	var short S
	for _, load := range s.Load {
		short += min(load, maxTotal-short)
	}
	if short == maxTotal {
		return nil
	}
	out, first := make([]int64, len(s.Open)), -1
	for r, most := range s.Most {
		if s.Open[r] && most > 0 {
			if out[r] = int64(most); first < 0 {
				first = r
			}
			short -= min(short, most)
		}
	}
	if first < 0 {
		return nil
	}
	for r, room := range out {
		if room > 0 {
			more := min(short, max(0, s.Load[r]-s.Most[r]))
			out[r], short = room+int64(more), short-more
		}
	}
	out[first] += int64(short)
	return out
}

// groups returns the movable demand (all), the indices into it by roughly descending size (order), and the demand that
// stays where it is (stay). If a policy splits a cell, the cell's parts in regions that are not overloaded stay there
// and are deducted from those regions' capacity in rooms. Moving them would gain nothing and would add many groups.
func (s *Split[S]) groups(rooms []int64) (all []clients, order []int32, stay [][]Part[S]) {
	full := make([]bool, len(rooms))
	for r, load := range s.Load {
		full[r] = int64(load) > rooms[r]
	}
	all, sizes := make([]clients, 0, len(s.Parts)), make([]uint8, 0, len(s.Parts))
	stay = make([][]Part[S], len(s.Parts))
	ones := make([]Part[S], len(s.Parts)) // most cells have one part
	for c, parts := range s.Parts {
		home := core.Micros(-1)
		if stay[c] = ones[c : c : c+1]; len(parts) > 1 {
			stay[c] = make([]Part[S], 0, len(parts))
			for _, p := range parts {
				home = max(home, min(s.Cost[c][p.Region], maxCost))
			}
		}
		for _, p := range parts {
			switch {
			case p.Amount <= 0:
			case len(parts) > 1 && !full[p.Region]:
				stay[c] = append(stay[c], p)
				rooms[p.Region] -= int64(p.Amount)
			default:
				all = append(all, clients{int32(c), int32(p.Region), home, int64(p.Amount)})
				sizes = append(sizes, rank(int64(p.Amount)))
			}
		}
	}
	return all, sorted(sizes), stay
}

// applySolution adds the tree's flows to s.
func (s *Split[S]) applySolution(t *tree) {
	for _, parts := range s.Parts {
		for _, p := range parts {
			s.Load[p.Region] += p.Amount
		}
	}
	for i := range t.groups[:t.root()] {
		g := &t.groups[i]
		s.add(t.clients[i].cell, t.regions[g.at], S(g.rest))
	}
	for at, r := range t.regions {
		if p := &t.nodes[at]; p.parent != t.root() && p.flow > 0 {
			s.add(t.clients[p.parent].cell, r, S(p.flow))
		}
	}
}

func (s *Split[S]) add(c, r int32, amount S) {
	s.Load[r] += amount
	for i := range s.Parts[c] {
		if p := &s.Parts[c][i]; p.Region == int(r) {
			p.Amount += amount
			return
		}
	}
	s.Parts[c] = append(s.Parts[c], Part[S]{int(r), amount})
}
