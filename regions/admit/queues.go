package admit

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Verdict is what became of a try for a place.
type Verdict uint8

// The verdicts.
const (
	Done Verdict = iota + 1 // it got a place, or needs none any more
	Wait                    // no place is free
	Pass                    // none that this request could take is: others may have one
)

// Line is what a try may know of the line of its model.
type Line struct {
	Waiting  int  // requests in it
	Overflow bool // it is too long for the request, see Options
}

// Try tries to get a place for one request, as an [Admission] or [Lines] see fit, never
// again after it was [Done] nor after the wait has ended. An Admission calls it from any
// goroutine, but never twice at a time. It must be quick, and must not call them back.
type Try func(now time.Time, line Line) Verdict

// Reason says why a request was not let in.
type Reason uint8

// The reasons.
const (
	Full    Reason = iota + 1 // too many wait
	Late                      // it waited for as long as it may, or would have to
	Crowded                   // it made room for one of a higher class
)

// String is the reason's name in logs and metrics.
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

// RefusedError is a request that was not let in.
type RefusedError struct {
	Reason Reason
	// RetryAfter is when it is likely to be let in at once.
	RetryAfter time.Duration
}

// Error says it in short.
func (e *RefusedError) Error() string {
	return fmt.Sprintf("not admitted: %s, retry after %v", e.Reason, e.RetryAfter)
}

// Lines are the lines of all models. They have no clock, no lock and no goroutine: who
// calls them says what time it is, ends waits that are due, and polls. Make them with
// [NewLines].
type Lines struct {
	opts Options
	of   map[regions.ModelName]*line
}

// NewLines makes lines in which nobody waits. Of the options they need neither clock nor
// registry.
func NewLines(o Options) *Lines {
	if o.Rand == nil {
		o.Rand = rand.N[time.Duration]
	}
	return &Lines{opts: o, of: map[regions.ModelName]*line{}}
}

// Offer tries to get a place at once for a request that came at since, if nobody is
// ahead who waits for the same, or lets it join the line. There is no ticket if there is
// nothing to wait for: the try was [Done], or the error is the [*RefusedError] of a
// request that can't wait, as another region's never does.
//
// Whose wait ends is told by end: with nil once its try was Done, or with a
// [*RefusedError] if it made room for another. It is called at most once, and like a try
// must not call the Lines back. All other ends are for the caller to make, see
// [Lines.Withdraw].
func (ls *Lines) Offer(now time.Time, req regions.Request, since time.Time, try Try, end func(now time.Time, err error)) (*Ticket, error) {
	l := ls.of[req.Model]
	if l == nil {
		l = &line{}
	}
	due := now.Add(ls.opts.WaitLimit(req))
	n := l.place(req.Class, since)
	l.note(now, &ls.opts)
	if n == 0 || l.passing {
		verdict := try(now, l.view(due.Sub(now), &ls.opts))
		if verdict == Done {
			return nil, nil
		}
		l.passing = verdict == Pass
	}
	if req.From != "" {
		// The region that has sent it has a line of its own, and other regions to ask. Who
		// waits here would have waited there for less.
		return nil, ls.refuse(Full, l.wait(now, n))
	}
	// By now the model is one that somebody knows, so that clients can't fill the map.
	ls.of[req.Model] = l
	if wait := l.wait(now, n); wait > due.Sub(now) {
		l.turn(now, &req)
		return nil, ls.refuse(Late, wait)
	}
	if len(l.waiting) >= ls.opts.Bound {
		last := l.last()
		l.turn(now, &req)
		if last == nil || last.class >= req.Class {
			return nil, ls.refuse(Full, l.wait(now, n))
		}
		l.leave(now, last)
		last.over(now, ls.refuse(Crowded, l.wait(now, len(l.waiting))))
	}
	t := &Ticket{
		line: l, class: req.Class, needs: needsOf(&req), since: since, came: now, due: due,
		try: try, end: end, polls: !l.polled,
	}
	l.polled = true
	l.join(now, t)
	return t, nil
}

// refuse makes the error of a request that can't wait. A second is the least that a
// client can be told; a fifth at random keeps those that were refused together from
// coming back together.
func (ls *Lines) refuse(why Reason, wait time.Duration) error {
	wait = min(max(wait, time.Second), time.Minute)
	return &RefusedError{why, wait + ls.opts.Rand(wait/5+1)}
}

// Withdraw takes a request out of the line, whose time is up or who left, and gives the
// error for it. If its wait has ended before, that end stands: it is given again.
func (ls *Lines) Withdraw(now time.Time, t *Ticket, why Reason) error {
	if !t.line.leave(now, t) {
		return t.err
	}
	t.err = ls.refuse(why, t.line.wait(now, len(t.line.waiting)))
	return t.err
}

// Free says that a place for a model may have become free, and lets those in for whom
// there is one.
func (ls *Lines) Free(now time.Time, m regions.ModelName) {
	if l := ls.of[m]; l != nil {
		l.serve(now, &ls.opts)
	}
}

// Poll does as [Lines.Free], since places may become free without anybody being told, and
// reports that it is to be called again after Options.Poll. The first time it is called so
// long after a ticket that [Ticket.Polls].
func (ls *Lines) Poll(now time.Time, m regions.ModelName) bool {
	l := ls.of[m]
	if l == nil {
		return false
	}
	l.serve(now, &ls.opts)
	l.polled = len(l.waiting) > 0
	return l.polled
}

// Waiting is how many requests of each model wait.
func (ls *Lines) Waiting() map[regions.ModelName]int {
	out := make(map[regions.ModelName]int, len(ls.of))
	for m, l := range ls.of {
		out[m] = len(l.waiting)
	}
	return out
}

// Refused is how many requests of each model were refused within [RefusedFor] that
// could not even wait: the line was full, or longer than they had time. Those that
// waited in vain counted while they did.
func (ls *Lines) Refused(now time.Time) map[regions.ModelName]int {
	out := map[regions.ModelName]int{}
	for m, l := range ls.of {
		if n := l.turned.recent(now); n > 0 {
			out[m] = n
		}
	}
	return out
}
