package admit

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/tenants/sender"
)

// In order of arrival, an overloaded model would start each request just before its client leaves, and complete none. A
// request whose client is about to leave therefore lets the others of its class pass. It is not refused, and it has its
// place again if the client stays.

const (
	// timeoutSlack covers the difference between a client's clock and the gateway's.
	timeoutSlack = time.Second

	// A timeout is inferred once minLeavers clients have left after the same wait, and holds for leaversFor.
	minLeavers = 3
	leaversFor = 10 * time.Minute

	// A request should have the time that all but slowRuns of the latest recentRuns needed.
	recentRuns, slowRuns = 32, 3
)

// timeouts holds what a model's requests have shown of their clients' timeouts, and of the time that they need.
type timeouts struct {
	leavers         sender.Log[time.Duration]
	inferred        time.Duration
	inferredUntil   time.Time
	streamed, whole runTimes
}

// runTimes holds how long pods took until their first output.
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

// expires reports whether a request's client would probably leave before its output, if it started now.
func (o *timeouts) expires(now time.Time, t *Ticket) bool {
	age, needs := now.Sub(t.rank.since), o.runs(t.streams).long+timeoutSlack
	isNear := func(timeout time.Duration) bool {
		// A request that has hardly waited keeps its turn, because other clients' requests may be far longer.
		return timeout > 0 && age > max(timeout-needs, timeout/4) && age < timeout+timeoutSlack
	}
	isNearInferred := isNear(o.inferred) && now.Before(o.inferredUntil)
	return isNearInferred || isNear(t.timeout)
}

// Ended records that a client's wait for output has ended after the time waited, of which a pod had the request for the time
// ran. left means that the client did not stay for the output.
func (ls *Lines) Ended(now time.Time, req *regions.Request, waited, ran time.Duration, left bool) {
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
		runs.add(max(runs.long, ran+ran/2)) // it would have taken longer
	default:
		runs.add(ran)
	}
}

// Ended is like [Lines.Ended].
func (a *Admission) Ended(req *regions.Request, waited, ran time.Duration, left bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lines.Ended(a.opts.Now(), req, waited, ran, left)
}
