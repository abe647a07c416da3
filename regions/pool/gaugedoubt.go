package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
)

// An engine's gauges may report no queue although late first tokens show one. This file decides when the first tokens
// overrule the gauges, which are then said to be in doubt.

const (
	// hiddenFor is how long the gauges must miss a queue that late first tokens show before the gauges are ignored. It spans
	// several scrapes, so that a lag in the gauges cannot be the explanation.
	hiddenFor = 3 * time.Second
	// doubtFor is how long gauges are ignored after they have missed a queue that late first tokens showed. It is long
	// because the pod may be overfilled each time that its gauges are trusted again. The gauges are trusted sooner if they
	// and the first tokens agree on a queue.
	doubtFor = 5 * time.Minute
	// The gauges hide a queue if the number of overdue streams is more than hiddenFactor times the queue length that they
	// report.
	hiddenFactor = 4
)

// queueEvidence is the result of comparing an engine's reported queue length with the queue that late first tokens show.
type queueEvidence uint8

const (
	noQueueSeen   queueEvidence = iota // the first tokens do not prove a queue
	queueReported                      // the first tokens show a queue, and the gauges report it
	queueHidden                        // the first tokens show a queue that the gauges do not report
)

// compareQueue answers whether the pod's gauges miss a queue that late first tokens show. reported is the queue length in
// the gauges, and streams counts the overdue streams as waiting. The result is queueHidden if the gauges report far too
// short a queue, and queueReported if they roughly agree. It is noQueueSeen if the first tokens prove no queue, or the two
// cannot be compared. If queueHidden persists, the gauges are ignored.
func (b *backend) compareQueue(now time.Time, streams capacity.Load, reported int, o *Options) queueEvidence {
	isGenerating := b.streaming > 0 && b.stall.silent < silentAfter && !b.mayAwaitLoad(now)
	showsQueue := streams.Stalled || isBacklog(streams)
	isRouter := b.workers != nil // a queue at one worker does not mean that all workers are full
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

// recordTimelyStart is called for a stream whose first token came in time. It records the time if streams that were already
// overdue when this one was sent are still waiting. A queue would not have let this stream pass them, so those streams are
// late for reasons of their own.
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

// judgeGauges decides whether to ignore the pod's gauges. evidence says whether their latest reading has missed a queue that
// late first tokens show. When the gauges begin to be ignored, the pod is marked as full at the number of requests that it
// runs, whatever size the gauges had seemed to prove.
func (b *backend) judgeGauges(now time.Time, evidence queueEvidence) {
	wereBelieved := !b.doubt.holds(now)
	b.doubt = b.doubt.after(now, evidence)
	if wereBelieved && b.doubt.holds(now) {
		b.gauged = time.Time{} // inferQueue takes over
		b.estimator.Queue = capacity.Limit{}
		b.estimator.Restore(now, capacity.Proof{})
		b.estimator.Filled(now, b.running(now))
	}
}

// gaugeDoubt records since when a pod's gauges have missed a queue that late first tokens show, and until when they are
// ignored. In the zero value, the gauges are trusted.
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

// holds reports whether the engine's counts of requests are ignored now, because they have missed a queue.
func (d gaugeDoubt) holds(now time.Time) bool { return now.Before(d.until) }
