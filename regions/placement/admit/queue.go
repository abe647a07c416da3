package admit

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// queue holds the requests that wait for one resource of one model. It has no clock or lock.
type queue struct {
	classes   *classes
	length    int         // number of tickets in all lanes
	resorts   int         // number of tickets that have a last resort, and so may leave while no slot is free
	scans     uint64      // number of scans so far
	held      *heldMemory // shared by all queues
	all       backlog
	urgent    backlog // the tickets of normal and high priority; those of low priority delay no other class
	kinds     kindCounts
	polled    bool // a poll is scheduled
	passing   bool // no queued request can use the free slots, so new requests may overtake them
	rejected  rejections
	timeouts  timeouts
	generated ratio // the tokens that recent requests generated, and the time that they took

	elsewhere elsewhere
}

// backlogFor returns the set of tickets that can delay a request of the given class, from which its wait is estimated.
func (l *queue) backlogFor(class core.Class) *backlog {
	if class == core.ClassLow {
		return &l.all
	}
	return &l.urgent
}

// insert adds t to the queue and to its user's lane, and counts it in its shares. The caller must have made room for t.
func (l *queue) insert(now time.Time, t *Ticket) {
	t.inAll = l.all.add(now, t)
	if t.class != core.ClassLow {
		t.inUrgent = l.urgent.add(now, t)
	}
	t.user.lane.insert(t)
	for s := t.user.parent; s.parent != nil; s = s.parent {
		s.away = l.elsewhere.places[s.holder]
	}
	t.user.apply(now, change{queued: 1})
	l.length++
	l.kinds[t.needs]++
	l.held.add(now, t)
	if t.needs.resorts {
		l.resorts++
	}
}

// remove removes a ticket and reports whether it was queued.
func (l *queue) remove(now time.Time, t *Ticket) bool {
	if t.inAll == nil {
		return false
	}
	l.all.remove(now, t.inAll)
	if t.inUrgent != nil {
		l.urgent.remove(now, t.inUrgent)
	}
	t.inAll, t.inUrgent = nil, nil
	t.user.lane.remove(t)
	t.user.apply(now, change{queued: -1})
	l.length--
	l.kinds.remove(t.needs)
	l.held.remove(now, t)
	if t.needs.resorts {
		l.resorts--
	}
	return true
}

// admit removes t, whose Try has returned Done, from the queue, and ends its wait.
func (l *queue) admit(now time.Time, t *Ticket) {
	t.user.moveToBack()
	l.remove(now, t)
	l.all.drained.serve()
	if t.class != core.ClassLow {
		l.urgent.drained.serve()
	}
	t.finish(now, nil)
}

// roomFor reports whether t fits within the queue's limits on length and memory. If t does not fit, victim is the ticket to
// evict for it, or nil if t must be rejected.
func (l *queue) roomFor(t *Ticket, o *Options) (victim *Ticket, fits bool) {
	switch {
	case l.length >= o.Bound:
		return l.classes.victim(t, t.user, 1, func(s *share) int64 { return int64(s.queued) }), false
	case o.Memory > 0 && t.memory > o.Memory:
		return nil, false
	case o.Memory > 0 && l.held.total()+t.memory > o.Memory:
		return l.held.victim(t, t.holder, t.memory, func(s *share) int64 { return s.memory }), false
	default:
		return nil, true
	}
}

// view returns the queue state to pass to the Try of a request with the given queue timeout. A
// request that would time out before the queue overflows is always told that the queue overflows,
// since spillover is its only chance to be served.
func (l *queue) view(now time.Time, class core.Class, timeout time.Duration, o *Options) QueueState {
	b := l.backlogFor(class)
	b.updateOverflow(now, o)
	return QueueState{Waiting: b.entries.Len(), Overflow: b.overflow || timeout < o.OverflowAbove}
}

// serve admits the requests for which a slot is free. A request that fits no free slot does not
// block those behind it.
func (l *queue) serve(now time.Time, o *Options) {
	if l.length == 0 {
		l.passing = false
		return
	}
	if deferred := l.walk(now, o, true); deferred {
		l.walk(now, o, false)
	}
}

// walk scans the queue once, trying its requests in order. If defers is set, it skips the requests whose clients are about
// to leave (see timeouts.go), and then also all requests of lower classes than those. It reports whether it skipped any such
// request while a slot may still be free, in which case the caller should walk again without defers.
func (l *queue) walk(now time.Time, o *Options, defers bool) (deferred bool) {
	l.scans++
	s := scan{number: l.scans, now: now}
	if defers {
		s.timeouts = &l.timeouts
	}
	for more := true; more; {
		t := s.next(l.classes.all)
		if t == nil {
			break
		}
		lane := &t.user.lane
		t.Extend(now)
		queueState := l.view(now, t.class, t.due.Sub(t.enqueued), o)
		if now.Sub(t.enqueued) > o.OverflowAbove {
			queueState.Overflow = true // the expected wait lags behind when a fast queue suddenly stops
		}
		queueState.MayHold = s.mayHold(now, t)
		queueState.Owed = l.isOwed(t)
		switch tryWithin(now, t.quota, t.try, queueState) {
		case Done:
			l.admit(now, t)
		case limited:
			l.remove(now, t)
			t.finish(now, ErrLimited)
		case Hold:
			lane.skipped++
			s.held++
		case Wait:
			s.full = true
			if l.resorts == 0 {
				l.passing = false
				return false
			}
			fallthrough
		default:
			s.pass(lane, t)
			more = s.mayFindIn(l.kinds, s.triedAlone)
		}
	}
	l.passing = l.length > 0 && !s.full
	return s.deferred
}
