package admit

import (
	"slices"
	"time"
)

// maxSkipped bounds how many requests that fit no free slot are tried in one scan, which keeps releasing a slot cheap. Once
// a request does not fit, other requests with equal needs are skipped without being tried.
const maxSkipped = 16

// maxCompared bounds the cost of choosing among many members of a share. After this many members, the search stops as soon
// as the best member so far holds no place.
const maxCompared = 32

// kindCounts holds the number of tickets by their needs, so that a scan can stop once no remaining kind fits a free slot.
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
	timeouts   *timeouts         // if not nil, requests whose clients are about to leave are skipped
	deferred   bool              // a request has been skipped because its client is about to leave
	passed     [maxSkipped]needs // the needs that no free slot has met in this scan
	kinds      int               // the number of entries of passed that are in use
	triedAlone int               // how many requests that exclude some pods were tried in vain
	held       int               // the number of requests whose Try has returned Hold
	full       bool              // no slot is free
}

// skips reports whether the rest of this scan skips requests with the needs n, because no free slot can fit them or the scan
// has reached its limit of failed tries.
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

// next returns the next ticket to try from cs, the classes in order of priority, or nil if the scan is over.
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

// nextIn returns the next ticket to try among those of parent and its members, or nil. It prefers the member that is due the
// next place. The caller must have brought parent's debt up to date with parent.settle.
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

// mayFindIn reports whether a set of tickets may still contain one that this scan should try. kinds counts those tickets by
// their needs, and triedAlone is how many of them were already tried one by one because they exclude some pods. The check
// saves a walk through many tickets that are all of a few kinds.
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

// pass records that t, the ticket of lane n that next has just returned, fits no free slot.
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
