package admit

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// If an overloaded model served requests strictly in order of arrival, it would start each request just before the client
// gives up, and complete none. A request whose client is about to leave therefore lets the other requests of its class
// pass. The request is not rejected, and it regains its position in the queue if the client stays after all.

const (
	// timeoutSlack is the tolerance on a client's timeout. It covers the difference between the wait that the client
	// measures and the wait that the gateway measures.
	timeoutSlack = time.Second

	// The gateway infers a timeout for a model's clients once minLeavers requests were abandoned after about the same wait.
	// For leaversFor, requests that are about to reach the inferred timeout then let others pass.
	minLeavers = 3
	leaversFor = 10 * time.Minute

	// A request is assumed to need as long for its first output as the slowest of the latest recentRuns requests, not
	// counting the slowRuns very slowest. That time decides whether the request could still respond before its client
	// leaves.
	recentRuns, slowRuns = 32, 3
)

// timeouts holds what a model's past requests have shown about their clients' timeouts, and about the time that a pod needs
// to produce output.
type timeouts struct {
	leavers         sender.Log[time.Duration]
	inferred        time.Duration
	inferredUntil   time.Time
	streamed, whole runTimes
}

// runTimes holds how long pods took to produce the first output of recent requests. long is a high percentile of those
// times, and is the time that a queued request is assumed to need.
type runTimes struct {
	recent [recentRuns]time.Duration
	count  int
	long   time.Duration
}

func (r *runTimes) add(ran time.Duration) {
	r.recent[r.count%recentRuns] = ran
	r.count++
	sorted, n := r.recent, min(r.count, recentRuns)
	slices.Sort(sorted[:n])
	r.long = sorted[n-1-n*slowRuns/recentRuns]
}

func (o *timeouts) runs(streams bool) *runTimes {
	if streams {
		return &o.streamed
	}
	return &o.whole
}

// addLeaver records that a client of the sender by left after the time waited, and infers a timeout if enough clients have
// left after a similar wait.
func (o *timeouts) addLeaver(now time.Time, by sender.ID, waited time.Duration) {
	o.leavers.Add(now, by, waited)
	count := func(timeout time.Duration) (alike int) {
		for _, e := range o.leavers {
			if (e.Value-timeout).Abs() < timeoutSlack/2 && now.Sub(e.At) < leaversFor {
				alike++
			}
		}
		return alike
	}
	if count(waited) >= max(minLeavers, count(o.inferred)) {
		o.inferred, o.inferredUntil = waited, now.Add(leaversFor)
	}
}

// expires reports whether t's client would probably leave before the first output if the request started now. It uses both
// the timeout that the client states and the inferred timeout.
func (o *timeouts) expires(now time.Time, t *Ticket) bool {
	age, needs := now.Sub(t.rank.since), o.runs(t.streams).long+timeoutSlack
	isNear := func(timeout time.Duration) bool {
		// A request that has hardly waited keeps its position, because needs may come from other clients' far longer requests.
		return timeout > 0 && age > max(timeout-needs, timeout/4) && age < timeout+timeoutSlack
	}
	isNearInferred := isNear(o.inferred) && now.Before(o.inferredUntil)
	return isNearInferred || isNear(t.timeout)
}

// Ended records that a client's wait for the first output of req has ended. waited is the length of the whole wait, and ran
// is the part of it during which a pod had the request. left means that the client gave up before the output came. From
// these calls, the queue learns to recognize requests whose clients are about to leave.
func (ls *Queues) Ended(now time.Time, req *core.Request, waited, ran time.Duration, left bool) {
	l := ls.byModel[req.Model]
	if l == nil {
		return
	}
	runs := l.timeouts.runs(req.Streams)
	if left && waited > timeoutSlack {
		l.timeouts.addLeaver(now, sender.Of(req), waited)
	}
	switch {
	case ran == 0:
	case left:
		runs.add(max(runs.long, ran+ran/2)) // the request would have run for longer if the client had stayed
	default:
		runs.add(ran)
	}
}

// Ended records that a client's wait for the first output of req has ended, so that the queue learns when clients give up;
// see [Queues.Ended].
func (a *Admission) Ended(req *core.Request, waited, ran time.Duration, left bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.queues.Ended(a.opts.Now(), req, waited, ran, left)
}
