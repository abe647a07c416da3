package admit

import (
	"time"
)

// A request may pass up a free slot to wait for a pod that has its prompt cached; its Try then returns [Hold]. The rules in this
// file ensure that holding does not get the request rejected, and does not keep the free slot from the requests behind it.

const (
	// maxHeld is the most requests that may pass up a free slot ([Hold]) in one scan. The next request must take the free
	// slot.
	maxHeld = 32

	// minHoldTime is the least waiting time that a request must have to spare in order to pass up a free slot ([Hold]). It
	// spans many polls of the queue.
	minHoldTime = time.Second
)

// mayEnterToHold reports whether the new request req may pass up a free slot to wait for a pod that has its prompt cached.
// ahead is the number of queued requests before it, and memory is what all queued requests hold. The request may do so if the
// queue is at most half full, and the request has time to spare. l is nil if the model has no queue yet.
func (l *queue) mayEnterToHold(now time.Time, req *Entry, ahead int, memory int64, o *Options) bool {
	if isSpilledIn(&req.Request) || len(req.Prefix) == 0 { // only a cached prompt is worth holding for
		return false
	}
	length := 1
	memory += requestMemory + req.Memory
	var wait time.Duration
	if l != nil {
		length += l.length
		wait = l.backlogFor(req.Class).expectedWait(now, ahead)
	}
	hasMemory := o.Memory == 0 || memory <= o.Memory/2
	return hasMemory && length <= o.Bound/2 && o.waitLimit(&req.Request)/2-wait >= minHoldTime
}

// mayHold reports whether the queued request t may pass up a free slot to wait for a pod that has its prompt cached. The
// request may do so only in the first half of its waiting time, and only while fewer than maxHeld requests have done so in
// this scan.
func (s *scan) mayHold(now time.Time, t *Ticket) bool {
	left := t.due.Sub(t.enqueued)/2 - now.Sub(t.enqueued) // the free slot may go, so keep half the wait to find another
	if t.timeout > 0 {
		left = min(left, t.timeout/2-now.Sub(t.enqueued)) // the client's timeout must also cover the response
	}
	return s.held < maxHeld && left >= minHoldTime
}
