package admit

import (
	"slices"
	"time"
)

// maxSkipped bounds how many requests that fit no free slot are tried in one scan, which keeps
// releasing a slot cheap. Once a request does not fit, others with equal needs are skipped.
const maxSkipped = 16

// maxCompared bounds the members whose debts are compared, once one is found that holds nothing.
const maxCompared = 32

// kindCounts holds the number of tickets by their needs.
type kindCounts map[needs]int

func (k kindCounts) remove(n needs) {
	k[n]--
	if k[n] == 0 {
		delete(k, n)
	}
}

// scan is the state of one walk through a queue.
type scan struct {
	number     uint64
	now        time.Time
	class      int               // index of the class that is being served
	timeouts   *timeouts         // if not nil, requests that are about to expire are left out
	deferred   bool              // one has been left out
	passed     [maxSkipped]needs // those that no free slot meets
	kinds      int               // used part of passed
	triedAlone int               // see lane.triedAlone
	held       int               // requests that have returned Hold
	full       bool              // no slot is free
}

// skips reports whether requests with the given needs are no longer tried.
func (s *scan) skips(n needs) bool {
	switch {
	case s.full && !n.resorts, s.kinds == maxSkipped:
		return true
	case n.tried:
		return s.triedAlone == maxSkipped
	default:
		return slices.Contains(s.passed[:s.kinds], n)
	}
}

// next returns the next ticket to try, or nil.
func (s *scan) next(cs []*class) *Ticket {
	for ; s.class < len(cs); s.class++ {
		c := cs[s.class]
		c.settle(s.now)
		if t := s.nextIn(&c.share); t != nil || s.deferred {
			return t
		}
	}
	return nil
}

// nextIn returns the next ticket to try of a settled share, or nil.
func (s *scan) nextIn(parent *share) (next *Ticket) {
	if len(parent.rotation) == 0 {
		return s.nextInLane(&parent.lane)
	}
	var first *share
	for i, m := range parent.rotation {
		if i >= maxCompared && first != nil && first.places() == 0 {
			break
		}
		m.settle(s.now)
		if first != nil && !m.precedes(first) {
			continue
		}
		t := s.nextIn(m)
		if t == nil {
			continue
		}
		first = m
		next = t
	}
	return next
}

// nextInLane returns the lane's next ticket to try, or nil.
func (s *scan) nextInLane(n *lane) *Ticket {
	if n.scan != s.number {
		n.scan, n.skipped, n.triedAlone = s.number, 0, 0
	}
	if len(n.tickets) > maxSkipped && !s.mayFindIn(n.kinds, n.triedAlone) {
		return nil
	}
	for ; n.skipped < len(n.tickets); n.skipped++ {
		switch t := n.tickets[n.skipped]; {
		case s.skips(t.needs):
		case s.timeouts != nil && s.timeouts.expires(s.now, t):
			s.deferred = true
		default:
			return t
		}
	}
	return nil
}

// mayFindIn reports whether some tickets, of which triedAlone have been tried, may include another to try. It saves the
// walk through many tickets of few kinds.
func (s *scan) mayFindIn(kinds kindCounts, triedAlone int) bool {
	if len(kinds) > maxSkipped {
		return true
	}
	alone := 0
	for kind, count := range kinds {
		switch {
		case !kind.tried && !s.skips(kind):
			return true
		case kind.tried && s.triedAlone < maxSkipped:
			alone += count
		}
	}
	return alone > triedAlone
}

// pass records that the ticket which next has returned fits no free slot.
func (s *scan) pass(n *lane, t *Ticket) {
	n.skipped++
	if t.needs.tried {
		s.triedAlone++
		n.triedAlone++
		return
	}
	s.passed[s.kinds] = t.needs
	s.kinds++
}
