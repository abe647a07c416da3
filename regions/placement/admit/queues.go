package admit

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// TryResult is the result of a [Try].
type TryResult uint8

// Results of a Try.
const (
	Done TryResult = iota + 1 // the request got a slot or no longer needs one
	Wait                      // no slot is free
	Pass                      // no free slot fits this request, but a free slot may fit another request
	Hold                      // a free slot fits, but the request waits for the pod that has its prompt cached; see QueueState.MayHold

	limited // the Try was not called, because the request's quota could not be reserved
)

// QueueState is the state of a model's queue, as passed to a [Try].
type QueueState struct {
	Waiting  int  // the queue's length; requests of low priority count only if this one is low too
	Ahead    int  // the queued requests that this new request would overtake by taking a slot
	Overflow bool // the request should spill over; see Options
	MayHold  bool // the Try may return Hold, to wait for a pod that has the prompt cached
	Owed     bool // the request is due a slot that another gateway holds; see [core.Query.MayExceedLimit]
	Behind   bool // the local slots are for the requests ahead, so this new request can only leave; see [Entry.MayLeave]
}

// Try attempts to claim a slot for one request. It is not called again after returning [Done]
// or after the wait has ended. An [Admission] calls it from any goroutine, but never
// concurrently. It must be quick and must not call back into the Admission or [Queues].
type Try func(now time.Time, queueState QueueState) TryResult

// Reason is why a request was not admitted.
type Reason uint8

// Reasons for rejection.
const (
	Full    Reason = iota + 1 // the queue is full
	Late                      // the wait exceeded its limit, or was expected to
	Crowded                   // the request was evicted from a full queue for one with a better claim to be queued
)

// String returns the name used in logs and metrics.
func (r Reason) String() string {
	switch r {
	case Full:
		return "queue-full"
	case Late:
		return "queue-timeout"
	case Crowded:
		return "queue-crowded"
	default:
		return "unknown"
	}
}

// RefusedError is returned for a request that was not admitted.
type RefusedError struct {
	Reason Reason
	// RetryAfter is the delay after which a retry is likely to be admitted immediately.
	RetryAfter time.Duration
}

// Error returns the reason and the retry delay.
func (e *RefusedError) Error() string {
	return fmt.Sprintf("not admitted: %s, retry after %v", e.Reason, e.RetryAfter)
}

// Queues holds the queues of all models. It has no clock, lock or goroutine: the caller passes
// the time, withdraws expired tickets and polls. Create it with [NewQueues].
type Queues struct {
	opts     Options
	sections [core.Resources]map[core.ModelName]*queue
	byModel  map[core.ModelName]*queue // the section for slots
	limited  []*queue                  // the sections for limits that have tickets, in the order of their turns
	held     heldMemory
	shares   map[core.ModelName]*classes // by model, including models that have never had a queue

	peers       map[string]peerReport
	peerChanges uint64 // incremented whenever the map peers changes
}

// NewQueues returns empty queues. It ignores Options.Now and Options.Registry.
func NewQueues(o Options) *Queues {
	if o.Rand == nil {
		o.Rand = rand.N[time.Duration]
	}
	ls := &Queues{opts: o, shares: map[core.ModelName]*classes{}, peers: map[string]peerReport{}}
	ls.held.byKey = o.ShareByKey
	for r := range ls.sections {
		ls.sections[r] = map[core.ModelName]*queue{}
	}
	ls.byModel = ls.sections[core.ForSlot]
	return ls
}

// newQueue returns an empty section of a model's queue. It does not enter it in ls.sections.
func (ls *Queues) newQueue() *queue { return &queue{kinds: kindCounts{}, held: &ls.held} }

// keep enters a section in ls.sections, and gives it its shares. Only slots are counted in those, so the other resources go
// to the members in rotation.
func (ls *Queues) keep(m core.ModelName, r core.Resource, l *queue) {
	ls.sections[r][m] = l
	switch {
	case r == core.ForSlot:
		l.classes = ls.classesOf(m)
	case l.classes == nil:
		l.classes = &classes{byKey: ls.opts.ShareByKey}
	}
}

// Offer calls try to claim a slot for req, unless other requests are queued ahead of req for the same slots and req cannot
// leave the region (see [QueueState]). If req gets no slot, Offer queues it and returns its ticket. since is when the request
// arrived at the gateway. The ticket is nil if try returned [Done], or if the request is rejected with a [*RefusedError].
// Requests that spilled over from another region never queue. The error is [ErrLimited] if req.Quota has no room.
//
// For a queued request, end is called at most once: with nil when try returns Done, with [ErrLimited], or with a
// [*RefusedError] if the request is evicted from the queue. end must not call back into the Lines. The caller handles
// timeouts and cancellation with [Queues.Withdraw].
func (ls *Queues) Offer(now time.Time, req Entry, since time.Time, try Try, end func(now time.Time, err error)) (*Ticket, error) {
	return ls.offer(now, &req, since, try, end)
}

// offer is like Offer, but takes the request by pointer. It is on the deepest call path of a request, so a copy of the
// request here would enlarge the stack of every stream's goroutine.
func (ls *Queues) offer(now time.Time, req *Entry, since time.Time, try Try, end func(now time.Time, err error)) (*Ticket, error) {
	l, due := ls.sections[req.Awaits][req.Model], now.Add(ls.opts.waitLimit(&req.Request))
	n, queueState, passing := 0, QueueState{Overflow: due.Sub(now) < ls.opts.OverflowAbove}, false
	if l != nil && req.Awaits != core.ForLimit { // other accounts' requests are not ahead of one that waits for its own
		user := l.classes.userOf(&req.Request)
		n = l.classes.position(req.Class, user, user.lane.rankOf(now, req, since, &ls.opts))
		queueState, passing = l.view(now, req.Class, due.Sub(now), &ls.opts), l.passing
	}
	mayClaim := n == 0 || passing || req.hasLastResort && l.resorts == 0
	if mayClaim || req.MayLeave {
		queueState.Ahead = n
		queueState.Behind = !mayClaim
		queueState.MayHold = l.mayEnterToHold(now, req, n, ls.held.total(), &ls.opts)
		verdict := tryWithin(now, req.Quota, try, queueState)
		if verdict == Done || verdict == limited {
			return nil, verdict.result()
		}
		passing = verdict == Pass || verdict == Hold
	}
	if req.Quota != nil {
		req.Quota.Release(now)
	}
	if l == nil {
		l = ls.newQueue()
	}
	l.passing = passing
	wait := l.backlogFor(req.Class).expectedWait(now, n)
	if isSpilledIn(&req.Request) {
		// The source region has its own queue and other peers to try, which is quicker than waiting
		// here.
		return nil, ls.refuse(Full, wait)
	}
	// The try callback has already rejected unknown models, so clients cannot grow the map.
	ls.keep(req.Model, req.Awaits, l)
	recedes := false
	if req.Patience != nil {
		due, recedes = req.Patience.Extend(now)
	}
	if !recedes && wait > max(0, due.Sub(now)) {
		*l.rejected.step(now)++
		return nil, ls.refuse(Late, wait)
	}
	user := l.classes.userOf(&req.Request)
	t := &Ticket{
		queue: l, class: req.Class, user: user, needs: needsOf(req), rank: user.lane.rankOf(now, req, since, &ls.opts),
		holder: ls.held.shareOf(req), memory: requestMemory + req.Memory, quota: req.Quota,
		enqueued: now, due: due, patience: req.Patience,
		timeout: req.Timeout, streams: req.Streams, namesUser: req.User != "",
		try: try, end: end, polls: !l.polled,
	}
	if !ls.makeRoom(now, t) {
		return nil, ls.refuse(Full, wait)
	}
	l.polled = true
	l.insert(now, t)
	if req.Awaits == core.ForLimit && !slices.Contains(ls.limited, l) {
		ls.limited = append(ls.limited, l)
	}
	return t, nil
}

// makeRoom evicts other tickets until t is within the limits on length and memory, and reports whether it is.
func (ls *Queues) makeRoom(now time.Time, t *Ticket) bool {
	for {
		victim, fits := t.queue.roomFor(t, &ls.opts)
		if fits {
			return true
		}
		if victim == nil {
			*t.queue.rejected.step(now)++
			return false
		}
		l := victim.queue
		*l.rejected.step(now)++
		l.remove(now, victim)
		victim.finish(now, ls.refuse(Crowded, l.backlogFor(victim.class).timeToDrain(now)))
	}
}

// refuse builds a rejection whose retry delay is the expected wait, limited to between one second
// (the least that Retry-After can express) and one minute. Up to 20% of jitter is added, so that
// clients do not all retry at once.
func (ls *Queues) refuse(why Reason, wait time.Duration) error {
	wait = min(max(wait, time.Second), time.Minute)
	return &RefusedError{why, wait + ls.opts.Rand(wait/5+1)}
}

// Withdraw removes t, whose request has expired or was canceled, from its queue, and returns a [*RefusedError] with the
// reason why. If t's wait has already ended, Withdraw returns the result of that wait.
func (ls *Queues) Withdraw(now time.Time, t *Ticket, why Reason) error {
	if !t.queue.remove(now, t) {
		return t.err
	}
	t.err = ls.refuse(why, t.queue.backlogFor(t.class).timeToDrain(now))
	return t.err
}

// Free signals that a slot for the model may be free, and admits the requests that can claim
// one.
func (ls *Queues) Free(now time.Time, m core.ModelName) {
	if l := ls.byModel[m]; l != nil {
		ls.serve(now, m, l)
	}
}

func (ls *Queues) serve(now time.Time, m core.ModelName, l *queue) {
	if l.length > 0 {
		ls.sumPeers(now, m, l)
	}
	l.serve(now, &ls.opts)
}

// Poll is like [Queues.Free], for a resource that becomes free without a signal. It reports whether the caller must call
// Poll again after [Options.PollEvery]. If Offer returns a ticket for which [Ticket.Polls] is true, the caller must
// make the first call one such interval later.
func (ls *Queues) Poll(now time.Time, m core.ModelName, r core.Resource) bool {
	l := ls.sections[r][m]
	switch {
	case l == nil:
		return false
	case r == core.ForSlot:
		ls.serve(now, m, l)
	case r == core.ForCache:
		l.serve(now, &ls.opts)
	default:
		ls.pollLimited(now, l)
	}
	l.polled = l.length > 0
	return l.polled
}

// Waiting returns the number of requests per model that wait for a slot. More pods would not help those that wait for a limit.
func (ls *Queues) Waiting() map[core.ModelName]int {
	out := make(map[core.ModelName]int, len(ls.byModel))
	for m, l := range ls.byModel {
		out[m] = l.length
	}
	return out
}

// Refused returns how many requests per model were rejected within [RefusedFor] because the
// queue was full or too slow. Requests that timed out are excluded: they counted as demand
// while queued.
func (ls *Queues) Refused(now time.Time) map[core.ModelName]int {
	out := map[core.ModelName]int{}
	for m, l := range ls.byModel {
		if n := l.rejected.recent(now); n > 0 {
			out[m] = n
		}
	}
	return out
}
