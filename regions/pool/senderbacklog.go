package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// An engine's gauges may hide a queue (see gaugedoubt.go). If one sender alone fills such a queue, that sender seems to be
// atypical, so its late first tokens do not overrule the gauges. Only a request from another sender can show whether the
// pod has a queue or the sender's requests are just slow. Until then, the pool treats the queue as if the pod had refused
// that sender. That limits no other sender, and keeps the queue short for the next sender to arrive.

// senderBacklog tracks the overdue streams on one pod that its gauges do not report as queued. It includes the streams of
// unusually slow (atypical) senders, so that a queue which one sender fills alone is noticed.
type senderBacklog struct {
	since   time.Time   // since when the gauges have counted overdue streams as running, or zero
	running int         // the most requests that the pod has run since then
	senders []sender.ID // the latest atypical senders, kept because they may seem typical once the queue is short
	limited time.Time   // when a sender was last limited because of overdue streams
}

// limitBackloggedSenders compares f, a new report from the pod's engine, with the pod's overdue streams. If the reports have
// missed the queue that those streams show for hiddenFor, it lowers the pod's limit for each unusually slow (atypical)
// sender whose streams are overdue. If the model has only one sender, the missed queue instead counts toward ignoring the
// gauges.
func (b *backend) limitBackloggedSenders(now time.Time, f *regions.Facts, o *Options) {
	backlog := &b.senderBacklog
	streams := b.streamLoadOf(now, func(*Lease) bool { return true })
	// Requests that an engine is still preparing, as while it downloads an image, are in none of its gauges.
	countAsRunning := f.Active > streams.Running+streams.Waiting/2
	if !countAsRunning || b.compareQueue(now, streams, f.Waiting, o) != queueHidden {
		if now.Sub(backlog.limited) > hiddenFor { // a limited sender's short queue is not overdue at every report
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
		b.doubt.hiddenSince = backlog.since // with no other sender to compare, the hidden queue counts for the whole pod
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
