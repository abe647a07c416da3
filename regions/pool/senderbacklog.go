package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/tenants/sender"
)

// A sender that alone fills a queue which the gauges hide seems slow by nature, so its late first tokens do not overrule
// them. Only another sender's request can tell the two apart. Until then the queue counts as a refusal of that sender,
// which limits no other, and keeps the queue short for whoever comes next.

// senderBacklog follows the overdue streams on one pod, including those of atypical senders.
type senderBacklog struct {
	since   time.Time   // from when the gauges have counted them as running, or zero
	running int         // the most requests that the pod has run since then
	senders []sender.ID // the latest to be atypical; in a shorter queue they seem typical at times
	limited time.Time   // when a sender was last limited for them
}

// limitBackloggedSenders applies a report of the pod's engine.
func (b *backend) limitBackloggedSenders(now time.Time, f *regions.Facts, o *Options) {
	backlog := &b.senderBacklog
	streams := b.streamLoadOf(now, func(*Lease) bool { return true })
	// Requests that an engine is still preparing, as while it downloads an image, are in none of its gauges.
	countAsRunning := f.Active > streams.Running+streams.Waiting/2
	if !countAsRunning || b.compareQueue(now, streams, f.Waiting, o) != queueHidden {
		if now.Sub(backlog.limited) > hiddenFor { // the short queue of a limited sender is not overdue at every report
			*backlog = senderBacklog{}
		}
		return
	}
	if backlog.since.IsZero() {
		backlog.since = now
	}
	backlog.running = max(backlog.running, streams.Running)
	if now.Sub(backlog.since) < hiddenFor {
		return
	}
	if isAlone := b.model.senders.Since(now.Add(-evidenceFor)) <= 1; isAlone {
		b.doubt.hiddenSince = backlog.since // what the sender has met now counts for the pod
		return
	}
	keepsQueueVisible := backlog.running + max(minOverdue, backlog.running/2)
	if atypical := b.model.speed.atypical; len(atypical) > 0 {
		backlog.senders = atypical
	}
	for _, by := range backlog.senders {
		if b.overdueOf(now, by) >= minOverdue {
			b.recordRefusal(now, by, keepsQueueVisible, o)
			backlog.limited = now
		}
	}
}

func (b *backend) overdueOf(now time.Time, by sender.ID) int {
	return b.streamLoadOf(now, func(l *Lease) bool { return l.by == by }).Waiting
}
