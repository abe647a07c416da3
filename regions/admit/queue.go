package admit

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// line is the requests of one model that wait, in the order in which they are
// served: by class, and within a class by arrival. It is plain data: no clock, no
// lock.
type line struct {
	waiting  []*Ticket
	drained  drain
	overflow bool // it was too long, and is not yet short again
	polled   bool // somebody will poll
	passing  bool // what all of them wait for is another thing than a free slot
	turned   turned
}

// join takes a place. A request that comes back, because the pod that it had was
// lost, gets the place that it would have by now.
func (l *line) join(now time.Time, t *Ticket) {
	l.drained.step(now, len(l.waiting) > 0)
	l.waiting = slices.Insert(l.waiting, l.place(t.class, t.since), t)
}

// place is how many are served before one of a class who came at since and joins now: the
// higher classes, and of its own who came before it, or with it.
func (l *line) place(class regions.Class, since time.Time) int {
	i, _ := slices.BinarySearchFunc(l.waiting, class, func(t *Ticket, class regions.Class) int {
		if t.class > class || t.class == class && !t.since.After(since) {
			return -1
		}
		return 1
	})
	return i
}

// leave gives a place up, and reports whether there was one.
func (l *line) leave(now time.Time, t *Ticket) bool {
	i := slices.Index(l.waiting, t)
	if i < 0 {
		return false
	}
	l.drained.step(now, true)
	l.waiting = slices.Delete(l.waiting, i, i+1)
	return true
}

// last is who is served last, nil if nobody waits.
func (l *line) last() *Ticket {
	if len(l.waiting) == 0 {
		return nil
	}
	return l.waiting[len(l.waiting)-1]
}

// view is what the try of a request may know that waits for so long at most. For one that gives up
// before the line can be too long it is: all that it can hope for is what is free elsewhere.
func (l *line) view(patience time.Duration, o *Options) Line {
	return Line{len(l.waiting), l.overflow || patience < o.OverflowAbove}
}

// wait is how long a newcomer behind n others can expect to wait. While
// nothing was served, it is as long as the longest has waited already.
func (l *line) wait(now time.Time, n int) time.Duration {
	if n == 0 {
		return 0
	}
	if expected := l.drained.time(n); expected > 0 {
		return expected
	}
	oldest := now
	for _, t := range l.waiting {
		if t.came.Before(oldest) {
			oldest = t.came
		}
	}
	return now.Sub(oldest)
}

// note renews whether the line is too long: by how long it takes, or because it is half
// full. A large pool serves a line of any length within the former, and would refuse
// requests that other regions have room for.
func (l *line) note(now time.Time, o *Options) {
	switch wait := l.wait(now, len(l.waiting)); {
	case wait > o.OverflowAbove, len(l.waiting) > o.Bound/2:
		l.overflow = true
	case wait < o.OverflowBelow:
		l.overflow = false
	}
}

// passes bounds how many requests that can take none of the free places are tried at a
// time, so that a release costs the same whoever waits. Of those that need the same one
// is enough.
const passes = 16

// serve lets those in for whom there is a place. Nobody who has none keeps another
// from one.
func (l *line) serve(now time.Time, o *Options) {
	var kinds [passes]needs
	passed, tried := kinds[:0], 0
	for i := 0; i < len(l.waiting); {
		t := l.waiting[i]
		if t.needs.tried && tried == passes || len(passed) == passes || slices.Contains(passed, t.needs) {
			i++
			continue
		}
		l.note(now, o)
		switch t.try(now, l.view(t.due.Sub(t.came), o)) {
		case Done:
			l.leave(now, t)
			l.drained.serve()
			t.over(now, nil)
		case Pass:
			if i++; t.needs.tried {
				tried++
			} else {
				passed = append(passed, t.needs)
			}
		default:
			l.passing = false
			return
		}
	}
	l.passing = len(l.waiting) > 0
}
