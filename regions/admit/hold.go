package admit

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// A request may pass up a free slot to wait for a better one. The rules here keep that choice from getting it rejected,
// and from keeping the free slot from the requests behind it.

const (
	// maxHeld bounds the requests that return [Hold] in one scan. The next one takes the free slot.
	maxHeld = 32

	// minHoldTime is the least spare time with which a request may hold. It spans many polls.
	minHoldTime = time.Second
)

// mayEnterToHold returns [Line.MayHold] for a new request behind so many others. l may be nil.
func (l *queue) mayEnterToHold(now time.Time, req *regions.Request, ahead int, o *Options) bool {
	if isSpilledIn(req) || len(req.Prefix) == 0 { // only a cache is worth holding for
		return false
	}
	length := 1
	memory := requestMemory + req.BodyMemory
	var wait time.Duration
	if l != nil {
		length += l.length
		memory += l.memory
		wait = l.backlogFor(req.Class).expectedWait(now, ahead)
	}
	hasMemory := o.Memory == 0 || memory <= o.Memory/2
	return hasMemory && length <= o.Bound/2 && o.waitLimit(req)/2-wait >= minHoldTime
}

// mayHold returns [Line.MayHold] for a queued request.
func (s *scan) mayHold(now time.Time, t *Ticket) bool {
	left := t.due.Sub(t.enqueued)/2 - now.Sub(t.enqueued) // the free slot may be taken, so half the wait is kept for another
	if t.timeout > 0 {
		left = min(left, t.timeout/2-now.Sub(t.enqueued)) // the client must also wait for the response
	}
	return s.held < maxHeld && left >= minHoldTime
}
