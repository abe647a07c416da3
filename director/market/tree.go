package market

import (
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// tree is a split in which as few groups as can be are in more than one place. Those, and the room
// that is left, are what the places hang together by: each place hangs from a group that has
// clients there, and that group from another place where it has some. At the root is the room that
// is left, as a group that costs nothing anywhere.
type tree struct {
	costs   [][]regions.Micros // by cell and region
	regions []int32            // that have room: the places
	place   []int32            // by region, -1 if it has no room
	room    []int64            // by place
	left    []int64            // by place: what is left of that if all are at home
	price   []int64            // by place: what it costs to make room there for one more
	places  []place            // and one more, from which the root hangs
	clients []clients          // by group
	groups  []group            // and the root
	bound   []int64            // by group: what it loses at places that are none of its choices, or more, by the prices when it chose
	choices []choice
	value   []int64 // by place, scratch
	turn    int32
}

// place is a region with room.
type place struct {
	up          int32 // the group that it hangs from
	has         int64 // so many of that are here
	first, next int32 // of the places that hang from groups here, -1 at the end
	seen        int32 // in which turn
}

func newTree(costs [][]regions.Micros, rooms []int64) *tree {
	t := &tree{costs: costs, place: make([]int32, len(rooms))}
	for r, room := range rooms {
		t.place[r] = -1
		if room > 0 {
			t.place[r] = int32(len(t.regions))
			t.regions, t.room = append(t.regions, int32(r)), append(t.room, room)
		}
	}
	n := len(t.regions)
	t.price, t.value, t.places = make([]int64, n), make([]int64, n), make([]place, n+1)
	return t
}

func (t *tree) root() int32 { return int32(len(t.groups) - 1) }

// split has all clients where they lose least. Unless there is plenty of room, only the largest groups
// take part at first, each with smaller ones of the same home, which it stands for: that finds the
// prices, or nearly, in a fraction of the time.
func (t *tree) split(all []clients, order []int32) {
	const ms = 1000 * unit
	t.clients, t.choices = make([]clients, 0, len(all)), make([]choice, 0, 5*len(all))
	t.groups, t.bound = make([]group, len(all)+1), make([]int64, len(all))
	plenty := t.count(all)
	for _, level := range []struct {
		part int   // of the groups
		more int64 // so much more than the best may cost what they choose from: as far as prices may be off
	}{{25, 48 * ms}, {5, 16 * ms}, {1, 8 * ms}} {
		const few = 50 // groups, which are split at once
		if n := len(all) / level.part; n >= few && !plenty || level.part == 1 {
			t.stand(all, order, n)
			t.begin(level.more)
			t.improve(level.more)
		}
	}
}

// count finds what is left of each place's room if all are at home, and reports whether that is
// several times as much as is missing elsewhere: then few places have a price in the end.
func (t *tree) count(all []clients) (plenty bool) {
	t.left = slices.Clone(t.room)
	over, left := int64(0), int64(0)
	for i := range all {
		if home := t.place[all[i].home]; home >= 0 {
			t.left[home] -= all[i].amount
		} else {
			over += all[i].amount
		}
	}
	for _, room := range t.left {
		over += max(0, -room)
		left += min(max(0, room), countless-left)
	}
	return left/4 > over
}

// stand has the first so many groups take part, and the first of each home. The others are added to
// those of their homes in turn.
func (t *tree) stand(all []clients, order []int32, n int) {
	next, last := make([]int32, len(all)), make([]int32, len(t.place))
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

// begin has each group go where it is cheapest by the prices so far, and has room. Those come first
// who are at home where there is room for all, then who lose most by going elsewhere. Whoever fills a
// place has clients in the next, too: so it becomes a tree.
func (t *tree) begin(more int64) {
	root := t.root()
	ranks := make([]uint8, root)
	t.choices = t.choices[:0]
	for i := range ranks {
		i := int32(i)
		if home := t.place[t.clients[i].home]; home >= 0 && t.left[home] >= 0 && t.price[home] == 0 {
			t.settle(i, home)
		} else {
			ranks[i] = rank(t.choose(i, more))
		}
	}
	left := slices.Clone(t.room)
	for at := range t.places {
		t.places[at] = place{up: -1, first: -1}
	}
	for _, i := range sorted(ranks) {
		g := &t.groups[i]
		for g.rest = t.clients[i].amount; ; {
			g.at, g.here = t.best(i)
			if g.rest <= left[g.at] {
				left[g.at] -= g.rest
				break
			}
			p := &t.places[g.at]
			p.up, p.has = i, left[g.at]
			g.rest -= p.has
		}
	}
	t.groups[root].at = int32(len(left))
	for at, room := range left {
		p := &t.places[at]
		if p.up < 0 {
			p.up, p.has = root, room
		}
		t.hang(int32(at), p.up)
	}
}

// best is where a group loses least of the places that are not full, and what without the price.
func (t *tree) best(i int32) (at int32, loss int64) {
	at = -1
	least, g := int64(math.MaxInt64), &t.groups[i]
	for _, c := range t.choices[g.from:g.to] {
		if v := c.loss + t.price[c.at]; v < least && t.places[c.at].up < 0 {
			at, least, loss = c.at, v, c.loss
		}
	}
	if at >= 0 {
		return at, loss
	}
	t.look(i)
	for i, v := range t.value {
		if v < least && t.places[i].up < 0 {
			at, least = int32(i), v
		}
	}
	return at, least - t.price[at]
}

// hang has a place hang from a group.
func (t *tree) hang(at, i int32) {
	p, over := &t.places[at], &t.places[t.groups[i].at]
	p.up, p.next, over.first = i, over.first, at
}

// unhang takes a place from its group.
func (t *tree) unhang(at int32) {
	p := &t.places[at]
	link := &t.places[t.groups[p.up].at].first
	for *link != at {
		link = &t.places[*link].next
	}
	*link = p.next
}

// rehang has a group hang from another place, with all that hangs from it.
func (t *tree) rehang(i, to int32) {
	link := &t.places[t.groups[i].at].first
	t.groups[i].at = to
	for *link >= 0 {
		at := *link
		if p := &t.places[at]; p.up == i {
			*link = p.next
			t.hang(at, i)
		} else {
			link = &p.next
		}
	}
}
