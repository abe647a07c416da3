package pool

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions/internal/capacity"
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
func (s *backend) compareQueue(now time.Time, streams slots.Load, reported int, o *Options) queueEvidence {
	isGenerating := s.streaming > 0 && s.stall.silent < silentAfter && !s.mayAwaitLoad(now)
	showsQueue := streams.Stalled || isBacklog(streams)
	isRouter := s.workers != nil // one worker's queue does not fill the pool
	switch {
	case !o.Infer, !showsQueue, !isGenerating, isRouter, reported < 0:
		return noQueueSeen
	case streams.Waiting <= hiddenFactor*reported:
		return queueReported
	case now.Sub(s.overduePassed) < evidenceFor:
		return noQueueSeen
	default:
		return queueHidden
	}
}

// recordTimelyStart notes if a stream whose first token came in time was sent behind overdue ones that still wait. A queue
// would not allow that, so they are late for reasons of their own.
func (l *Lease) recordTimelyStart(now time.Time) {
	s := l.backend
	if len(s.starting) < minOverdue {
		return
	}
	ahead := s.starting[minOverdue-1]
	if due := s.model.firstTokenDue(ahead.uncached); due > 0 && l.claimedAt.Sub(ahead.claimedAt) > due {
		s.overduePassed = now
	}
}

// judgeGauges records that evidence. When doubt begins, the pod is full at what it runs, whatever size the gauges
// had seemed to prove.
func (s *backend) judgeGauges(now time.Time, evidence queueEvidence) {
	wereBelieved := !s.doubt.holds(now)
	if s.doubt = s.doubt.after(now, evidence); wereBelieved && s.doubt.holds(now) {
		s.gauged = time.Time{} // inferQueue takes over
		s.estimator.Queue = slots.Limit{}
		s.estimator.Restore(now, capacity.Proof{})
		s.estimator.Filled(now, s.running(now))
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
