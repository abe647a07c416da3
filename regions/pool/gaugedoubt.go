package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions/internal/pods/capacity"
	"github.com/rhumb-lb/rhumb/regions/slots"
)

// This file decides when late first tokens overrule an engine's gauges.

const (
	// hiddenFor is how long the gauges must hide a queue. It spans several scrapes, so that lag does not explain it.
	hiddenFor = 3 * time.Second
	// doubtFor is how long they are then ignored. Each time that they are believed again, the pod may be overfilled.
	doubtFor = 5 * time.Minute
	// The gauges hide a queue if more than hiddenFactor times as many streams are overdue as they count as waiting.
	hiddenFactor = 4
)

// queueEvidence is how an engine's count of waiting requests compares with its first tokens.
type queueEvidence uint8

const (
	noQueueSeen queueEvidence = iota // the first tokens prove none
	queueReported
	queueHidden
)

// compareQueue compares the reported length of the pod's queue with the result of [backend.streamLoad].
func (b *backend) compareQueue(now time.Time, streams slots.Load, reported int, o *Options) queueEvidence {
	isGenerating := b.streaming > 0 && b.stall.silent < silentAfter && !b.mayAwaitLoad(now)
	showsQueue := streams.Stalled || isBacklog(streams)
	isRouter := b.workers != nil // one worker's queue does not fill the pool
	switch {
	case !o.Infer, !showsQueue, !isGenerating, isRouter, reported < 0:
		return noQueueSeen
	case streams.Waiting <= hiddenFactor*reported:
		return queueReported
	case now.Sub(b.overduePassed) < evidenceFor:
		return noQueueSeen
	default:
		return queueHidden
	}
}

// recordTimelyStart notes if a stream whose first token came in time was sent behind overdue ones that still wait. A queue
// would not let it pass them, so the overdue streams are late for reasons of their own.
func (l *Lease) recordTimelyStart(now time.Time) {
	b := l.backend
	if len(b.starting) < minOverdue {
		return
	}
	ahead := b.starting[minOverdue-1]
	if due := b.model.firstTokenDue(ahead.uncached); due > 0 && l.claimedAt.Sub(ahead.claimedAt) > due {
		b.overduePassed = now
	}
}

// judgeGauges records that evidence. When doubt begins, the pod is full at what it runs, whatever size the gauges
// had seemed to prove.
func (b *backend) judgeGauges(now time.Time, evidence queueEvidence) {
	wereBelieved := !b.doubt.holds(now)
	b.doubt = b.doubt.after(now, evidence)
	if wereBelieved && b.doubt.holds(now) {
		b.gauged = time.Time{} // inferQueue takes over
		b.estimator.Queue = slots.Limit{}
		b.estimator.Restore(now, capacity.Proof{})
		b.estimator.Filled(now, b.running(now))
	}
}

// gaugeDoubt follows that evidence. The zero value believes the gauges.
type gaugeDoubt struct{ hiddenSince, until time.Time }

func (d gaugeDoubt) after(now time.Time, evidence queueEvidence) gaugeDoubt {
	switch {
	case evidence == queueReported:
		return gaugeDoubt{}
	case evidence == noQueueSeen:
		d.hiddenSince = time.Time{}
	case d.hiddenSince.IsZero():
		d.hiddenSince = now
	case now.Sub(d.hiddenSince) >= hiddenFor:
		d.until = now.Add(doubtFor)
	}
	return d
}

// holds reports whether the engine's counts of requests are ignored.
func (d gaugeDoubt) holds(now time.Time) bool { return now.Before(d.until) }
