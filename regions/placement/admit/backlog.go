package admit

import (
	"container/list"
	"time"
)

// overflowLength is the number of tickets above which a queue overflows, however quickly it drains.
const overflowLength = 512

// backlog is a set of queued tickets, with the state needed to estimate how long a request waits behind them.
type backlog struct {
	entries  list.List // *Ticket, in order of entry
	drained  drainRate
	overflow bool // the wait or length is so great that requests should spill over; see updateOverflow
}

func (b *backlog) add(now time.Time, t *Ticket) *list.Element {
	b.drained.step(now, b.entries.Len() > 0)
	return b.entries.PushBack(t)
}

func (b *backlog) remove(now time.Time, entry *list.Element) {
	b.drained.step(now, true)
	b.entries.Remove(entry)
}

// expectedWait estimates how long a request waits if n tickets are ahead of it. If the rate at which tickets are served is
// unknown, it assumes that the wait behind all tickets equals the age of the oldest ticket, and scales that wait to n
// tickets.
func (b *backlog) expectedWait(now time.Time, n int) time.Duration {
	if n == 0 {
		return 0
	}
	if expected := b.drained.timeToServe(n); expected > 0 || b.entries.Len() == 0 {
		return expected
	}
	oldest := b.entries.Front().Value.(*Ticket)
	return now.Sub(oldest.enqueued) * time.Duration(n) / time.Duration(b.entries.Len())
}

// timeToDrain estimates the delay of a request behind all tickets.
func (b *backlog) timeToDrain(now time.Time) time.Duration {
	return b.expectedWait(now, b.entries.Len())
}

// updateOverflow decides whether requests should spill over, from the expected wait and the number of tickets. Length
// matters because a large pool drains even a full queue quickly, and would otherwise reject requests that other regions
// could serve.
func (b *backlog) updateOverflow(now time.Time, o *Options) {
	switch wait := b.timeToDrain(now); {
	case wait > o.OverflowAbove, b.entries.Len() > min(o.Bound/2, overflowLength):
		b.overflow = true
	case wait < o.OverflowBelow:
		b.overflow = false
	}
}
