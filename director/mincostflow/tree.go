package mincostflow

import (
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// tree is the simplex basis: a spanning tree in which demand groups and regions alternate, joined by the arcs that
// may carry flow. The root is a zero-cost slack group that absorbs unused capacity.
type tree struct {
	costs   [][]core.Micros // by cell and region
	regions []int32         // region index of each node; only regions with capacity have one
	nodeOf  []int32         // node of each region, or -1
	room    []int64         // by node: capacity
	left    []int64         // by node: capacity left under the initial assignment
	price   []int64         // by node: marginal cost of one more unit
	nodes   []regionNode    // plus a sentinel parent of the root
	clients []clients       // by group
	groups  []group         // the last is the root
	// bound holds, by group, a lower bound on cost plus price at the regions that are not its candidates, as of the
	// time when the candidates were chosen.
	bound   []int64
	choices []choice
	value   []int64 // by node: scratch space
	visit   int32
}

// regionNode is a region in the spanning tree.
type regionNode struct {
	parent      int32 // group index
	flow        int64 // from the parent
	first, next int32 // first grandchild region and next sibling, or -1
	seen        int32 // visit mark for commonAncestor
}

func newTree(costs [][]core.Micros, rooms []int64) *tree {
	t := &tree{costs: costs, nodeOf: make([]int32, len(rooms))}
	for r, room := range rooms {
		t.nodeOf[r] = -1
		if room > 0 {
			t.nodeOf[r] = int32(len(t.regions))
			t.regions, t.room = append(t.regions, int32(r)), append(t.room, room)
		}
	}
	n := len(t.regions)
	t.price, t.value, t.nodes = make([]int64, n), make([]int64, n), make([]regionNode, n+1)
	return t
}

func (t *tree) root() int32 { return int32(len(t.groups) - 1) }

// solve finds the optimal assignment. When capacity is tight it first solves coarser problems, with small groups
// merged into large ones of the same home, which approximates the prices quickly.
func (t *tree) solve(all []clients, order []int32) {
	const ms = 1000 * unit
	t.clients, t.choices = make([]clients, 0, len(all)), make([]choice, 0, 5*len(all))
	t.groups, t.bound = make([]group, len(all)+1), make([]int64, len(all))
	plenty := t.computeSlack(all)
	for _, level := range []struct {
		part int   // use 1/part of the groups
		more int64 // margin for candidate regions: the expected error of the prices
	}{{25, 48 * ms}, {5, 16 * ms}, {1, 8 * ms}} {
		const few = 50 // a coarser problem with fewer groups is not worth solving
		if n := len(all) / level.part; n >= few && !plenty || level.part == 1 {
			t.coarsen(all, order, n)
			t.buildInitial(level.more)
			t.improve(level.more)
		}
	}
}

// computeSlack fills t.left and reports whether spare capacity far exceeds the overload, in which case few
// regions end up with a price.
func (t *tree) computeSlack(all []clients) (plenty bool) {
	t.left = slices.Clone(t.room)
	over, left := int64(0), int64(0)
	for i := range all {
		if home := t.nodeOf[all[i].home]; home >= 0 {
			t.left[home] -= all[i].amount
		} else {
			over += all[i].amount
		}
	}
	for _, room := range t.left {
		over += max(0, -room)
		left += min(max(0, room), maxTotal-left)
	}
	return left/4 > over
}

// coarsen keeps the first n groups and the first of each home, and merges the rest round-robin into groups of the
// same home.
func (t *tree) coarsen(all []clients, order []int32, n int) {
	next, last := make([]int32, len(all)), make([]int32, len(t.nodeOf))
	for r := range last {
		last[r] = -1
	}
	t.clients = t.clients[:0]
	for i, from := range order {
		w, at := all[from], int32(len(t.clients))
		switch before := last[w.home]; {
		case before < 0:
			next[at] = at
		case i < n:
			next[at], next[before] = next[before], at
		default:
			t.clients[before].amount += w.amount
			last[w.home] = next[before]
			continue
		}
		t.clients, last[w.home] = append(t.clients, w), at
	}
	t.groups = t.groups[:len(t.clients)+1]
}

// buildInitial builds a feasible tree greedily at the current prices. Groups whose home region has room are placed
// first, then those whose second choice is worst. If a group fills a region, the rest of its demand goes to its next
// best region, and the group links those two regions in the tree.
func (t *tree) buildInitial(more int64) {
	root := t.root()
	ranks := make([]uint8, root)
	t.choices = t.choices[:0]
	for i := range ranks {
		i := int32(i)
		if home := t.nodeOf[t.clients[i].home]; home >= 0 && t.left[home] >= 0 && t.price[home] == 0 {
			t.keepHome(i, home)
		} else {
			ranks[i] = rank(t.choose(i, more))
		}
	}
	left := slices.Clone(t.room)
	for at := range t.nodes {
		t.nodes[at] = regionNode{parent: -1, first: -1}
	}
	for _, i := range sorted(ranks) {
		g := &t.groups[i]
		for g.rest = t.clients[i].amount; ; {
			g.at, g.here = t.best(i)
			if g.rest <= left[g.at] {
				left[g.at] -= g.rest
				break
			}
			p := &t.nodes[g.at]
			p.parent, p.flow = i, left[g.at]
			g.rest -= p.flow
		}
	}
	t.groups[root].at = int32(len(left))
	for at, room := range left {
		p := &t.nodes[at]
		if p.parent < 0 {
			p.parent, p.flow = root, room
		}
		t.attach(int32(at), p.parent)
	}
}

// best returns group i's cheapest region that is not full, and its cost excluding the price.
func (t *tree) best(i int32) (at int32, loss int64) {
	at = -1
	least, g := int64(math.MaxInt64), &t.groups[i]
	for _, c := range t.choices[g.from:g.to] {
		if v := c.loss + t.price[c.at]; v < least && t.nodes[c.at].parent < 0 {
			at, least, loss = c.at, v, c.loss
		}
	}
	if at >= 0 {
		return at, loss
	}
	t.priceArcs(i)
	for i, v := range t.value {
		if v < least && t.nodes[i].parent < 0 {
			at, least = int32(i), v
		}
	}
	return at, least - t.price[at]
}

// attach makes the given region a child of group i.
func (t *tree) attach(at, i int32) {
	p, over := &t.nodes[at], &t.nodes[t.groups[i].at]
	p.parent, p.next, over.first = i, over.first, at
}

// detach removes a region from its parent.
func (t *tree) detach(at int32) {
	p := &t.nodes[at]
	link := &t.nodes[t.groups[p.parent].at].first
	for *link != at {
		link = &t.nodes[*link].next
	}
	*link = p.next
}

// reparent moves group i and its subtree below another region.
func (t *tree) reparent(i, to int32) {
	link := &t.nodes[t.groups[i].at].first
	t.groups[i].at = to
	for *link >= 0 {
		at := *link
		if p := &t.nodes[at]; p.parent == i {
			*link = p.next
			t.attach(at, i)
		} else {
			link = &p.next
		}
	}
}
