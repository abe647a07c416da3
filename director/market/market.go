// Package market makes room in regions that have too much: those clients go elsewhere who lose
// least by it. It solves the transportation problem by the network simplex method (Ahuja, Magnanti
// and Orlin, Network Flows, 1993, chapter 11). What it holds on to are the regions' prices: a full
// region has one, and in the end all clients are where way and price together are least, so that no
// other split costs all of them less. It is pure.
package market

import (
	"math"

	"github.com/rhumb-lb/rhumb/regions"
)

// Split is how the demand of cells is split over regions. [Split.Clear] changes Parts and Load.
type Split[S ~int64] struct {
	Parts [][]Part[S]        // by cell; to begin with where its clients are at home
	Cost  [][]regions.Micros // by cell and region
	Load  []S                // by region, the sum of its parts
	Most  []S                // by region, what it can have of them
	Open  []bool             // by region: clients can come
}

// Part is how much of a cell's demand is at a region.
type Part[S ~int64] struct {
	Region int
	Amount S
}

// Clear has clients go from regions with too much to where there is room. Nobody stays in a region
// that can have nothing; what none has room for stays where it is too much.
func (s *Split[S]) Clear() { s.clear() }

// clear returns the tree, whose prices prove that nobody can lose less; nil if nobody had to go.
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
	t.split(all, order)
	s.Parts, s.Load = stay, make([]S, len(s.Load))
	s.take(t)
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

// countless is more than there are: sums end there.
const countless = math.MaxInt64 / 2

// rooms are what regions can have. Where that is not enough, those have more that had too much, and what
// is still missing the first has, so that there is room for all. It is nil if nobody can stay anywhere, or
// there are more than can be counted.
func (s *Split[S]) rooms() []int64 {
	var short S
	for _, load := range s.Load {
		short += min(load, countless-short)
	}
	if short == countless {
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

// groups are the clients who may go, and in which order the largest groups are first by and large: by
// the highest bits of their sizes. Where a policy has clients of a cell in several regions, those stay
// that are not where it is too much, and take their room: it would make no difference to them where
// they are, and they would be many groups.
func (s *Split[S]) groups(rooms []int64) (all []clients, order []int32, stay [][]Part[S]) {
	full := make([]bool, len(rooms))
	for r, load := range s.Load {
		full[r] = int64(load) > rooms[r]
	}
	all, sizes := make([]clients, 0, len(s.Parts)), make([]uint8, 0, len(s.Parts))
	stay = make([][]Part[S], len(s.Parts))
	ones := make([]Part[S], len(s.Parts)) // most cells have one
	for c, parts := range s.Parts {
		home := regions.Micros(-1)
		if stay[c] = ones[c : c : c+1]; len(parts) > 1 {
			stay[c] = make([]Part[S], 0, len(parts))
			for _, p := range parts {
				home = max(home, min(s.Cost[c][p.Region], dearest))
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

// take adds the clients where they are in the tree.
func (s *Split[S]) take(t *tree) {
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
		if p := &t.places[at]; p.up != t.root() && p.has > 0 {
			s.add(t.clients[p.up].cell, r, S(p.has))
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
