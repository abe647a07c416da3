package mincostflow

import (
	"math"
	"slices"
)

// improve pivots until the solution is optimal. more is the margin for candidate regions; see [tree.choose].
func (t *tree) improve(more int64) {
	before := slices.Clone(t.price)
	t.computePrices(int32(len(t.price)), 0)
	for t.fixNegativePrices() || t.pass() || t.widen(before, more) {
	}
}

// computePrices sets the prices below a region so that all tree arcs have zero reduced cost. Regions with spare
// capacity have price zero.
func (t *tree) computePrices(of int32, price int64) {
	for at := t.nodes[of].first; at >= 0; at = t.nodes[at].next {
		t.price[at] = 0
		if up := t.nodes[at].parent; up != t.root() {
			t.price[at] = price + t.groups[up].here - t.loss(up, at)
		}
		t.computePrices(at, t.price[at])
	}
}

// fixNegativePrices pivots on slack arcs until no price is negative.
func (t *tree) fixNegativePrices() (moved bool) {
	for {
		at := 0
		for i, price := range t.price {
			if price < t.price[at] {
				at = i
			}
		}
		if t.price[at] >= 0 {
			return moved
		}
		t.pivot(t.root(), int32(at), 0, t.price[at])
		moved = true
	}
}

// pass moves each group to its cheapest candidate region and reports whether any group moved.
func (t *tree) pass() (moved bool) {
	for i := range t.root() {
		g := &t.groups[i]
		for {
			now := g.here + t.price[g.at]
			to, least, loss := int32(-1), now, int64(0)
			for _, c := range t.choices[g.from:g.to] {
				if v := c.loss + t.price[c.at]; v < least {
					to, least, loss = c.at, v, c.loss
				}
			}
			if to < 0 {
				break
			}
			t.pivot(i, to, loss, least-now)
			moved = true
		}
	}
	return moved
}

// widen rebuilds the candidate list of each group whose best region is not on that list. It skips a
// group if prices have not fallen enough for an unlisted region to be better.
func (t *tree) widen(before []int64, more int64) (found bool) {
	fell := int64(0)
	for at, price := range t.price {
		fell = max(fell, before[at]-price)
	}
	for i := range t.root() {
		g := &t.groups[i]
		now := g.here + t.price[g.at]
		if now > max(t.bound[i]-fell, -t.clients[i].homeBonus()) && now > t.priceArcs(i) {
			t.choose(i, more)
			t.bound[i], found = math.MinInt64/2, true // the new bound is not based on the old prices, so always recheck
		}
	}
	return found
}

// ancestor is the lowest common ancestor of two nodes: a group or a region. The other field is -1.
type ancestor struct{ group, place int32 }

// pivot adds the arc from group i to the region given by to. loss is the arc's cost, and gain is its
// reduced cost, which is negative. pivot pushes flow around the resulting cycle and removes the arc
// whose flow drops to zero.
func (t *tree) pivot(i, to int32, loss, gain int64) {
	top := t.commonAncestor(i, to)
	amount, place, group := t.leavingArc(i, to, top)
	t.augment(i, to, top, amount)
	if group >= 0 {
		t.reverseFromGroup(i, to, group, loss, amount)
		for at := t.nodes[to].first; at >= 0; at = t.nodes[at].next {
			if t.nodes[at].parent == i {
				t.shift(at, gain)
			}
		}
		return
	}
	t.reverseFromRegion(i, to, place, amount)
	t.shift(to, -gain)
}

func (t *tree) commonAncestor(i, to int32) ancestor {
	t.visit++
	for root := t.root(); ; {
		g := &t.groups[i]
		if g.seen = t.visit; i == root {
			break
		}
		p := &t.nodes[g.at]
		p.seen = t.visit
		i = p.parent
	}
	for {
		p := &t.nodes[to]
		if p.seen == t.visit {
			return ancestor{-1, to}
		}
		g := &t.groups[p.parent]
		if g.seen == t.visit {
			return ancestor{p.parent, -1}
		}
		to = g.at
	}
}

// leavingArc returns the most flow that the cycle allows, and the node whose parent arc blocks it. Ties go to the
// first arc from the top of the cycle, which keeps the tree strongly feasible and prevents cycling on degenerate
// pivots (Cunningham, Mathematical Programming 11, 1976).
func (t *tree) leavingArc(i, to int32, top ancestor) (amount int64, place, group int32) {
	amount, place, group = math.MaxInt64, -1, -1
	for to != top.place {
		p := &t.nodes[to]
		if p.flow < amount {
			amount, place = p.flow, to
		}
		if p.parent == top.group {
			break
		}
		to = t.groups[p.parent].at
	}
	for i != top.group {
		g := &t.groups[i]
		if g.rest <= amount {
			amount, group = g.rest, i
		}
		if g.at == top.place {
			break
		}
		i = t.nodes[g.at].parent
	}
	return amount, place, group
}

// augment pushes amount around the cycle.
func (t *tree) augment(i, to int32, top ancestor, amount int64) {
	for to != top.place {
		p := &t.nodes[to]
		if p.flow -= amount; p.parent == top.group {
			break
		}
		g := &t.groups[p.parent]
		g.rest += amount
		to = g.at
	}
	for i != top.group {
		g := &t.groups[i]
		if g.rest -= amount; g.at == top.place {
			break
		}
		p := &t.nodes[g.at]
		p.flow += amount
		i = p.parent
	}
}

// childCost returns group i's cost at a child region, derived from the prices.
func (t *tree) childCost(i, at int32) int64 {
	g := &t.groups[i]
	return g.here + t.price[g.at] - t.price[at]
}

// reverseFromGroup attaches group i below the region given by to, and reverses the parent links up
// to group last, whose arc leaves the tree.
func (t *tree) reverseFromGroup(i, to, last int32, loss, amount int64) {
	for {
		g := &t.groups[i]
		at, rest := g.at, g.rest
		t.reparent(i, to)
		if g.rest, g.here = amount, loss; i == last {
			return
		}
		p := &t.nodes[at]
		up, has := p.parent, p.flow
		t.detach(at)
		t.attach(at, i)
		p.flow = rest
		i, to, amount = up, at, has
		loss = t.childCost(i, to)
	}
}

// reverseFromRegion makes group i the parent of the region given by to, and reverses the parent
// links up to region last.
func (t *tree) reverseFromRegion(i, to, last int32, amount int64) {
	for {
		p := &t.nodes[to]
		up, has := p.parent, p.flow
		t.detach(to)
		t.attach(to, i)
		if p.flow = amount; to == last {
			return
		}
		g := &t.groups[up]
		at, rest, loss := g.at, g.rest, t.childCost(up, to)
		t.reparent(up, to)
		g.rest, g.here = has, loss
		i, to, amount = up, at, rest
	}
}

// shift adjusts the prices of a region and its descendants.
func (t *tree) shift(at int32, by int64) {
	t.price[at] += by
	for at = t.nodes[at].first; at >= 0; at = t.nodes[at].next {
		t.shift(at, by)
	}
}
