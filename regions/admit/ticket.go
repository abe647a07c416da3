package admit

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Ticket is one request's place in its line.
type Ticket struct {
	line  *line
	class regions.Class
	needs needs
	since time.Time // of the request's arrival
	came  time.Time // to this place
	due   time.Time // when it gives up
	try   Try
	end   func(now time.Time, err error)
	err   error // with which the wait has ended
	polls bool
}

// Due is when the request has waited for as long as it may: unless its wait has ended, it
// is to be withdrawn by then.
func (t *Ticket) Due() time.Time { return t.due }

// Polls reports that its holder is to have [Lines.Poll] called: nobody else does yet for
// the model.
func (t *Ticket) Polls() bool { return t.polls }

// over ends the wait of a ticket that was in line.
func (t *Ticket) over(now time.Time, err error) {
	t.err = err
	t.end(now, err)
}

// needs is what a request needs of a pod beside a slot.
type needs struct {
	frontend regions.Frontend
	same     regions.Fingerprint
	tried    bool // some pods are out of the question, and which differs
}

func needsOf(req *regions.Request) needs {
	return needs{req.Frontend, req.Same, len(req.Tried) > 0 || req.Pods != nil}
}
