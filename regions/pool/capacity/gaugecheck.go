package capacity

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

const (
	// MinOverdue is how many streams must be overdue to show that requests are queued inside a pod. A single stream may be
	// slow for reasons of its own, such as an image to download or a grammar to compile.
	MinOverdue = 2

	// hiddenFor is how long the gauges must miss a queue that late first tokens show before the gauges are overruled. It spans
	// several scrapes, so that a lag in the gauges cannot be the explanation.
	hiddenFor = 3 * time.Second

	// overruledFor is how long gauges stay overruled. It is long because the pod may be overfilled each time that its gauges
	// are trusted again. The gauges are trusted sooner if they and the first tokens agree on a queue.
	overruledFor = 5 * time.Minute

	// The gauges hide a queue if the number of overdue streams is more than hiddenFactor times the queue length that they
	// report.
	hiddenFactor = 4

	// passedFor is how long overdue streams prove no hidden queue after another stream has started ahead of them.
	passedFor = 30 * time.Second

	// undercountPeriod is how far an engine's gauge of running requests may lag. To detect a gauge that counts too few, the
	// gauge is therefore compared with the lowest number of streams that were producing tokens in the current and the
	// previous period of this length.
	undercountPeriod = time.Second

	// A gauge of running requests undercounts if it misses more than 1/undercountTolerance of the streams that were producing
	// tokens. A smaller gap is normal: the engine may have preempted some streams, or have finished a stream that its client
	// is slow to read.
	undercountTolerance = 4
)

// GaugeCheck detects gauges that a pod's streams contradict: gauges that report no queue although late first tokens show
// one, and gauges that count too few running requests. The zero value trusts the gauges.
//
// Its methods take two kinds of [Load]. In gauges, which is the engine's report, Waiting is negative if the queue is unknown
// or cannot be compared with the streams. In streams, the streams whose first token is overdue count as waiting.
type GaugeCheck struct {
	hiddenSince    time.Time // since when the gauges have missed a queue, or zero
	overruledUntil time.Time
	overduePassed  time.Time // see OverduePassed
	backlog        senderBacklog
	fewest         fewestStreams
}

// IsBacklog reports whether a queue in the pod explains the overdue streams, which count as waiting in l, better than a
// separate reason for each stream.
func (l Load) IsBacklog() bool { return l.Waiting >= max(MinOverdue, l.Running/8) }

// queueEvidence is the result of comparing an engine's reported queue length with the queue that late first tokens show.
type queueEvidence uint8

const (
	noQueueSeen   queueEvidence = iota // the first tokens do not prove a queue, or cannot be compared with the gauges
	queueReported                      // the first tokens show a queue, and the gauges roughly agree
	queueHidden                        // the first tokens show a queue, and the gauges report far too short a one
)

func (c *GaugeCheck) evidence(now time.Time, gauges, streams Load) queueEvidence {
	switch showsQueue := streams.Stalled || streams.IsBacklog(); {
	case !showsQueue, gauges.Waiting < 0:
		return noQueueSeen
	case streams.Waiting <= hiddenFactor*gauges.Waiting:
		return queueReported
	case now.Sub(c.overduePassed) < passedFor:
		return noQueueSeen
	default:
		return queueHidden
	}
}

// OverduePassed records that a stream has had its first token in time, ahead of streams that were already overdue when it was
// sent. A queue would not have let it pass them, so those streams are late for reasons of their own.
func (c *GaugeCheck) OverduePassed(now time.Time) { c.overduePassed = now }

// Compare records whether a new reading of the gauges misses a queue that the streams show. It reports whether this reading
// begins a time in which the gauges are overruled. The caller must then call [Estimator.OverruleGauges].
func (c *GaugeCheck) Compare(now time.Time, gauges, streams Load) (overrules bool) {
	wereOverruled := c.AreOverruled(now)
	switch evidence := c.evidence(now, gauges, streams); {
	case evidence == queueReported:
		c.hiddenSince, c.overruledUntil = time.Time{}, time.Time{}
	case evidence == noQueueSeen:
		c.hiddenSince = time.Time{}
	case c.hiddenSince.IsZero():
		c.hiddenSince = now
	case now.Sub(c.hiddenSince) >= hiddenFor:
		c.overruledUntil = now.Add(overruledFor)
	}
	return !wereOverruled && c.AreOverruled(now)
}

// AreOverruled reports whether the engine's counts of requests must be ignored, because they have missed a queue.
func (c *GaugeCheck) AreOverruled(now time.Time) bool { return now.Before(c.overruledUntil) }

// OverruleGauges marks the pod as full at the number of requests that it runs, whatever size its gauges had seemed to prove.
func (e *Estimator) OverruleGauges(now time.Time, running int) {
	e.Queue = Limit{}
	e.Restore(now, Proof{})
	e.Filled(now, running)
}

// senderBacklog tracks a queue that the gauges miss, and that a sender may fill alone.
type senderBacklog struct {
	since   time.Time   // since when the gauges have counted overdue streams as running, or zero
	running int         // the most requests that the pod has run since then
	senders []sender.ID // the latest atypical senders, kept because they may seem typical once the queue is short
	limited time.Time   // when a sender was last limited because of overdue streams
}

// BackloggedSenders returns the senders that fill a queue which the gauges have missed for some seconds, and the load to which
// each should be limited. Call it for each reading of the gauges, before [GaugeCheck.Compare]. Here streams includes the
// streams of the senders in atypical, whose requests are unusually slow or fast. senders is the number of the model's recent
// senders, and overdueOf counts one sender's overdue streams.
//
// A sender that alone fills a hidden queue seems atypical, so its late first tokens do not overrule the gauges. Only a request
// from another sender can show whether the pod has a queue or the sender's requests are just slow. Until then, a limit on
// that sender keeps the queue short for the next sender to arrive. If the model has only one sender, the missed queue instead
// counts toward overruling the gauges.
func (c *GaugeCheck) BackloggedSenders(
	now time.Time, gauges, streams Load, senders int, atypical []sender.ID, overdueOf func(sender.ID) int,
) (backlogged []sender.ID, limit int) {
	backlog := &c.backlog
	// Requests that an engine is still preparing, as while it downloads an image, are in none of its gauges.
	countAsRunning := gauges.Running > streams.Running+streams.Waiting/2
	if !countAsRunning || c.evidence(now, gauges, streams) != queueHidden {
		if now.Sub(backlog.limited) > hiddenFor { // a limited sender's short queue is not overdue at every report
			*backlog = senderBacklog{}
		}
		return nil, 0
	}
	if backlog.since.IsZero() {
		backlog.since = now
	}
	backlog.running = max(backlog.running, streams.Running)
	if now.Sub(backlog.since) < hiddenFor {
		return nil, 0
	}
	if senders <= 1 {
		c.hiddenSince = backlog.since
		return nil, 0
	}
	if len(atypical) > 0 {
		backlog.senders = atypical
	}
	for _, by := range backlog.senders {
		if overdueOf(by) >= MinOverdue {
			backlogged = append(backlogged, by)
			backlog.limited = now
		}
	}
	return backlogged, backlog.running + max(MinOverdue, backlog.running/2) // high enough to keep the queue visible
}

// fewestStreams holds the lowest number of streams that were producing tokens at once, in the current and the previous
// undercountPeriod.
type fewestStreams struct {
	current, previous int
	began             time.Time // when the current period began
}

// StreamEnded records that a stream has ended, and left that many streams producing tokens.
func (c *GaugeCheck) StreamEnded(producing int) { c.fewest.current = min(c.fewest.current, producing) }

// Undercounts reports whether the engine evidently runs more requests than running, a new reading of its gauge. producing is
// the number of streams that produce tokens now. Such a gauge may cover only some of a server's GPUs, and a limit that was
// learned from it would leave the other GPUs idle.
func (c *GaugeCheck) Undercounts(now time.Time, running, producing int) bool {
	f := &c.fewest
	if now.Sub(f.began) >= undercountPeriod {
		*f = fewestStreams{current: producing, previous: f.current, began: now}
	}
	fewest := min(f.current, f.previous)
	return running < fewest-max(1, fewest/undercountTolerance)
}
