package market

import (
	"math"
	"slices"
)

// improve has clients go where it costs them less, until there is nobody left who would.
func (t *tree) improve(more int64) {
	before := slices.Clone(t.price)
	t.tag(int32(len(t.price)), 0)
	for t.fill() || t.pass() || t.widen(before, more) {
	}
}

// tag finds the prices of all that hangs from a place: whoever is in two of them is as well off in
// one as in the other, and where room is left there is none.
func (t *tree) tag(of int32, price int64) {
	for at := t.places[of].first; at >= 0; at = t.places[at].next {
		t.price[at] = 0
		if up := t.places[at].up; up != t.root() {
			t.price[at] = price + t.groups[up].here - t.loss(up, at)
		}
		t.tag(at, t.price[at])
	}
}

// fill has no price be below nothing: room is left there no more.
func (t *tree) fill() (moved bool) {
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

// pass has each group go to the best of its choices.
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

// widen looks for groups that are better off where they had no choice to go, and gives them one. Only
// those are looked at for which that may be, by how far prices have fallen since they chose.
func (t *tree) widen(before []int64, more int64) (found bool) {
	fell := int64(0)
	for at, price := range t.price {
		fell = max(fell, before[at]-price)
	}
	for i := range t.root() {
		g := &t.groups[i]
		now := g.here + t.price[g.at]
		if now > max(t.bound[i]-fell, -t.clients[i].atHome()) && now > t.look(i) {
			t.choose(i, more)
			t.bound[i], found = math.MinInt64/2, true // it chose by other prices than the rest: look each time
		}
	}
	return found
}

// meeting is where the ways up from a group and from a place meet: a group or a place, the other is
// -1.
type meeting struct{ group, place int32 }

// pivot has clients of a group go to a place, where they lose so much, and gain so much by it, which is
// less than nothing. Others make room for them, all around the circle that this closes in the
// tree, until somewhere there is nobody left to go: there the circle is opened again.
func (t *tree) pivot(i, to int32, loss, gain int64) {
	top := t.meet(i, to)
	amount, place, group := t.limit(i, to, top)
	t.carry(i, to, top, amount)
	if group >= 0 {
		t.turnGroups(i, to, group, loss, amount)
		for at := t.places[to].first; at >= 0; at = t.places[at].next {
			if t.places[at].up == i {
				t.shift(at, gain)
			}
		}
		return
	}
	t.turnPlaces(i, to, place, amount)
	t.shift(to, -gain)
}

func (t *tree) meet(i, to int32) meeting {
	t.turn++
	for root := t.root(); ; {
		g := &t.groups[i]
		if g.seen = t.turn; i == root {
			break
		}
		p := &t.places[g.at]
		p.seen = t.turn
		i = p.up
	}
	for {
		p := &t.places[to]
		if p.seen == t.turn {
			return meeting{-1, to}
		}
		g := &t.groups[p.up]
		if g.seen == t.turn {
			return meeting{p.up, -1}
		}
		to = g.at
	}
}

// limit is how many can go around, and where there is nobody left then: at a place that has clients
// of the group that it hangs from, or of a group where it hangs. Of several it is that which comes
// first on the way around from the top, so that each group keeps some where it hangs: without that
// it could go on forever where nobody can go (Cunningham, Mathematical Programming 11, 1976).
func (t *tree) limit(i, to int32, top meeting) (amount int64, place, group int32) {
	amount, place, group = math.MaxInt64, -1, -1
	for to != top.place {
		p := &t.places[to]
		if p.has < amount {
			amount, place = p.has, to
		}
		if p.up == top.group {
			break
		}
		to = t.groups[p.up].at
	}
	for i != top.group {
		g := &t.groups[i]
		if g.rest <= amount {
			amount, group = g.rest, i
		}
		if g.at == top.place {
			break
		}
		i = t.places[g.at].up
	}
	return amount, place, group
}

// carry has so many go around.
func (t *tree) carry(i, to int32, top meeting, amount int64) {
	for to != top.place {
		p := &t.places[to]
		if p.has -= amount; p.up == top.group {
			break
		}
		g := &t.groups[p.up]
		g.rest += amount
		to = g.at
	}
	for i != top.group {
		g := &t.groups[i]
		if g.rest -= amount; g.at == top.place {
			break
		}
		p := &t.places[g.at]
		p.has += amount
		i = p.up
	}
}

// below is what a group loses at a place that hangs from it: it is as well off there as above.
func (t *tree) below(i, at int32) int64 {
	g := &t.groups[i]
	return g.here + t.price[g.at] - t.price[at]
}

// turnGroups has a group hang from a place where so many came, and what it hung from hang from it,
// and so on up to the last, which has nobody left where it hung.
func (t *tree) turnGroups(i, to, last int32, loss, amount int64) {
	for {
		g := &t.groups[i]
		at, rest := g.at, g.rest
		t.rehang(i, to)
		if g.rest, g.here = amount, loss; i == last {
			return
		}
		p := &t.places[at]
		up, has := p.up, p.has
		t.unhang(at)
		t.hang(at, i)
		p.has = rest
		i, to, amount = up, at, has
		loss = t.below(i, to)
	}
}

// turnPlaces does the same from the place on: it hangs from the group that came.
func (t *tree) turnPlaces(i, to, last int32, amount int64) {
	for {
		p := &t.places[to]
		up, has := p.up, p.has
		t.unhang(to)
		t.hang(to, i)
		if p.has = amount; to == last {
			return
		}
		g := &t.groups[up]
		at, rest, loss := g.at, g.rest, t.below(up, to)
		t.rehang(up, to)
		g.rest, g.here = has, loss
		i, to, amount = up, at, rest
	}
}

// shift changes the price of a place and of all that hangs from it.
func (t *tree) shift(at int32, by int64) {
	t.price[at] += by
	for at = t.places[at].first; at >= 0; at = t.places[at].next {
		t.shift(at, by)
	}
}
