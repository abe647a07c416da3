package admit

import (
	"time"
)

// heldMemory counts the bytes that all queued requests hold, whatever their model and whatever they wait for. It has its own
// tree of shares, from which the ticket to evict is chosen. Each user there has a member for each queue that it is in, so
// that a backlog for one model does not keep the same user from waiting for another.
type heldMemory struct{ classes }

// shareOf returns the share in which a request's memory is counted.
func (h *heldMemory) shareOf(req *Entry) *share {
	return h.userOf(&req.Request).member(label{name: string(req.Model), awaits: req.Awaits})
}

func (h *heldMemory) add(now time.Time, t *Ticket) {
	t.holder.lane.insert(t)
	t.holder.apply(now, change{queued: 1, memory: t.memory})
}

func (h *heldMemory) remove(now time.Time, t *Ticket) {
	t.holder.lane.remove(t)
	t.holder.apply(now, change{queued: -1, memory: -t.memory})
}

func (h *heldMemory) total() (bytes int64) {
	for _, c := range h.all {
		bytes += c.memory
	}
	return bytes
}

// Memory returns the bytes that all queued requests hold.
func (ls *Queues) Memory() int64 { return ls.held.total() }
