package admit

import (
	"slices"
	"sort"
	"time"
)

// lane holds the queued requests of one user of an API key in one class, sorted by rank, which is the order of service.
type lane struct {
	tickets []*Ticket
	kinds   kindCounts
	formed  time.Time

	// These fields are valid only during the scan whose number is in the field scan.
	skipped    int // the number of leading tickets that the scan has passed over
	triedAlone int // how many tickets that exclude some pods the scan has tried in vain; see needs.tried
	scan       uint64
}

// position returns how many of the lane's requests are served before a new one of the given rank.
func (n *lane) position(r rank) int {
	return sort.Search(len(n.tickets), func(i int) bool { return n.tickets[i].rank.compare(r) > 0 })
}

// insert adds t to the lane in order of rank. A retried request keeps the position that its original arrival time gives it.
func (n *lane) insert(t *Ticket) {
	if len(n.tickets) == 0 {
		n.kinds = kindCounts{}
		n.formed = t.enqueued
	}
	n.tickets = slices.Insert(n.tickets, n.position(t.rank), t)
	n.kinds[t.needs]++
}

// remove removes the queued ticket t from the lane. Removing the first ticket takes constant time.
func (n *lane) remove(t *Ticket) {
	if n.tickets[0] == t {
		n.tickets[0] = nil
		n.tickets = n.tickets[1:]
	} else {
		i := sort.Search(len(n.tickets), func(i int) bool { return n.tickets[i].rank.compare(t.rank) >= 0 })
		i += slices.Index(n.tickets[i:], t)
		n.tickets = slices.Delete(n.tickets, i, i+1)
	}
	n.kinds.remove(t.needs)
	if len(n.tickets) == 0 {
		*n = lane{}
	}
}
