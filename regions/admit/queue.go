package admit

import (
	"slices"
	"time"
)

// queue holds the waiting requests of one model. It has no clock or lock.
type queue struct {
	lanes    lanes
	length   int    // number of tickets in all lanes
	resorts  int    // how many of them have a last resort, and so may leave while no slot is free
	scans    uint64 // number of calls to serve
	drained  drainRate
	overflow bool // long enough to spill over, with hysteresis
	polled   bool // a poll is scheduled
	passing  bool // Try returned Pass for the queued requests, so new ones may overtake them
	rejected rejections
}

// insert adds a ticket.
func (l *queue) insert(now time.Time, t *Ticket) {
	l.drained.step(now, l.length > 0)
	l.lanes.insert(t)
	l.length++
	if t.needs.resorts {
		l.resorts++
	}
}

// remove removes a ticket and reports whether it was queued.
func (l *queue) remove(now time.Time, t *Ticket) bool {
	if !l.lanes.remove(t) {
		return false
	}
	l.drained.step(now, true)
	l.length--
	if t.needs.resorts {
		l.resorts--
	}
	return true
}

// view returns the queue state to pass to the Try of a request with the given queue timeout. A
// request that would time out before the queue overflows is always told that the queue overflows,
// since spillover is its only chance to be served.
func (l *queue) view(timeout time.Duration, o *Options) Line {
	return Line{Waiting: l.length, Overflow: l.overflow || timeout < o.OverflowAbove}
}

// expectedWait estimates the delay of a request behind n others. Without a drain rate, it uses the age
// of the oldest ticket.
func (l *queue) expectedWait(now time.Time, n int) time.Duration {
	if n == 0 {
		return 0
	}
	if expected := l.drained.timeToServe(n); expected > 0 {
		return expected
	}
	oldest := now
	for _, lane := range l.lanes {
		for _, t := range lane.tickets {
			if t.enqueued.Before(oldest) {
				oldest = t.enqueued
			}
		}
	}
	return now.Sub(oldest)
}

// updateOverflow updates the overflow flag from the expected wait and the queue's length. Length matters
// because a large pool drains even a full queue quickly, and would otherwise reject requests
// that other regions could serve.
func (l *queue) updateOverflow(now time.Time, o *Options) {
	switch wait := l.expectedWait(now, l.length); {
	case wait > o.OverflowAbove, l.length > o.Bound/2:
		l.overflow = true
	case wait < o.OverflowBelow:
		l.overflow = false
	}
}

// maxSkipped bounds how many requests that fit no free slot are tried in one scan, which keeps
// releasing a slot cheap. Once a request does not fit, others with equal needs are skipped.
const maxSkipped = 16

// serve admits the requests for which a slot is free. A request that fits no free slot does not
// block those behind it.
func (l *queue) serve(now time.Time, o *Options) {
	var kinds [maxSkipped]needs
	passed, tried, full := kinds[:0], 0, false
	l.scans++
	for i := 0; i < len(l.lanes); {
		lane := l.lanes[i]
		if lane.scan != l.scans {
			lane.scan, lane.skipped = l.scans, 0
		}
		if lane.skipped == len(lane.tickets) {
			i++
			continue
		}
		t := lane.tickets[lane.skipped]
		if full && !t.needs.resorts || t.needs.tried && tried == maxSkipped || len(passed) == maxSkipped || slices.Contains(passed, t.needs) {
			lane.skipped++
			continue
		}
		l.updateOverflow(now, o)
		line := l.view(t.due.Sub(t.enqueued), o)
		if now.Sub(t.enqueued) > o.OverflowAbove {
			line.Overflow = true // the expected wait lags when a queue that drained quickly stops
		}
		switch t.try(now, line) {
		case Done:
			l.remove(now, t)
			if len(lane.tickets) > 0 {
				l.lanes.endTurn(i)
			}
			l.drained.serve()
			t.finish(now, nil)
		case Wait:
			if full = true; l.resorts == 0 {
				l.passing = false
				return
			}
			fallthrough
		default:
			if lane.skipped++; t.needs.tried {
				tried++
			} else {
				passed = append(passed, t.needs)
			}
		}
	}
	l.passing = l.length > 0 && !full
}
