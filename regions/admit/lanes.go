package admit

import (
	"slices"
	"sort"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// lane holds the queued requests of one API key in one class, in order of rank. It is never empty
// while it is part of a queue.
type lane struct {
	class   regions.Class
	key     string
	tickets []*Ticket
	kinds   kindCounts
	memory  int64 // of all tickets
	formed  time.Time

	// These are valid only in the scan numbered scan.
	skipped    int // leading tickets that fit no free slot
	triedAlone int // how many of them were tried and stand only for themselves; see needs.tried
	scan       uint64
}

// position returns how many of the lane's requests are served before a new one of the given rank.
func (n *lane) position(r rank) int {
	return sort.Search(len(n.tickets), func(i int) bool { return n.tickets[i].rank.compare(r) > 0 })
}

// remove removes a queued ticket. For the first, that takes constant time.
func (n *lane) remove(t *Ticket) {
	if n.tickets[0] == t {
		n.tickets[0] = nil
		n.tickets = n.tickets[1:]
	} else {
		i := sort.Search(len(n.tickets), func(i int) bool { return n.tickets[i].rank.compare(t.rank) >= 0 })
		i += slices.Index(n.tickets[i:], t)
		n.tickets = slices.Delete(n.tickets, i, i+1)
	}
	n.memory -= t.memory
	n.kinds.remove(t.needs)
}

// lanes orders the requests of a queue. Higher classes come first. The lanes of one class take turns:
// the first lane is served one request and then moves behind the others.
type lanes []*lane

// find returns the index of a key's lane and true, or the index at which to insert it and false.
func (ls lanes) find(class regions.Class, key string) (int, bool) {
	for i, n := range ls {
		if n.class < class || n.class == class && n.key == key {
			return i, n.class == class
		}
	}
	return len(ls), false
}

// position returns how many queued requests will be served before a new one of the given rank.
func (ls lanes) position(class regions.Class, key string, r rank) int {
	own, found := ls.find(class, key)
	turns := 0 // the turns that the request's own key takes first
	if found {
		turns = ls[own].position(r)
	}
	ahead := 0
	for i, n := range ls {
		switch {
		case n.class > class:
			ahead += len(n.tickets)
		case n.class < class:
		case i < own:
			ahead += min(len(n.tickets), turns+1)
		default:
			ahead += min(len(n.tickets), turns)
		}
	}
	return ahead
}

// insert adds a ticket. A retried request keeps the place in its lane that its arrival time gives it.
func (ls *lanes) insert(t *Ticket) {
	i, found := ls.find(t.class, t.key)
	if !found {
		*ls = slices.Insert(*ls, i, &lane{class: t.class, key: t.key, kinds: kindCounts{}, formed: t.enqueued})
	}
	n := (*ls)[i]
	n.tickets = slices.Insert(n.tickets, n.position(t.rank), t)
	n.kinds[t.needs]++
	n.memory += t.memory
}

// remove removes a queued ticket.
func (ls *lanes) remove(t *Ticket) {
	i, _ := ls.find(t.class, t.key)
	n := (*ls)[i]
	n.remove(t)
	if len(n.tickets) == 0 {
		*ls = slices.Delete(*ls, i, i+1)
	}
}

// endTurn moves the lane at index i behind the other lanes of its class.
func (ls lanes) endTurn(i int) {
	for ; i+1 < len(ls) && ls[i+1].class == ls[i].class; i++ {
		ls[i], ls[i+1] = ls[i+1], ls[i]
	}
}

// victim returns the ticket to evict from a full queue for t, or nil if t must be rejected. held returns a lane's part
// of the limit that was reached, and t needs size of it.
//
// The victim is the last ticket of the key that holds the most in the lowest class. Within t's own class, that key must
// hold more than t's would. Otherwise t can displace only a ticket of its own key that would be served after it.
func (ls lanes) victim(t *Ticket, size int64, held func(*lane) int64) *Ticket {
	if len(ls) == 0 || ls[len(ls)-1].class > t.class {
		return nil
	}
	largest, own := ls[len(ls)-1], new(lane)
	for _, n := range slices.Backward(ls) {
		if n.class != largest.class {
			break
		}
		if held(n) > held(largest) {
			largest = n
		}
		if n.key == t.key {
			own = n
		}
	}
	switch {
	case largest.class < t.class, held(largest) > held(own)+size:
		return largest.tickets[len(largest.tickets)-1]
	case own.position(t.rank) < len(own.tickets):
		return own.tickets[len(own.tickets)-1]
	default:
		return nil
	}
}
