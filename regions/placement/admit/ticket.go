package admit

import (
	"container/list"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// requestMemory estimates the bytes that a waiting request holds apart from its body: its connection, stack and state.
const requestMemory = 48 << 10

// Ticket represents a queued request.
type Ticket struct {
	queue     *queue
	class     core.Class
	user      *share
	holder    *share // where its memory is counted
	namesUser bool
	needs     needs
	rank      rank
	memory    int64      // bytes that the request holds
	quota     core.Quota // may be nil
	patience  Patience
	timeout   time.Duration // how long the client says that it waits for output, or 0
	streams   bool
	enqueued  time.Time // when the request entered the queue
	due       time.Time // deadline
	try       Try
	end       func(now time.Time, err error)
	err       error // result of the wait
	polls     bool

	// inAll and inUrgent are the ticket's entries in the queue's lists of all tickets and of those above low priority. inAll
	// is nil once the ticket has left the queue.
	inAll, inUrgent *list.Element
}

// Due returns the deadline at which the caller must withdraw the ticket if it is still queued, unless
// [Ticket.Extend] postpones it.
func (t *Ticket) Due() time.Time { return t.due }

// Extend postpones the deadline of a queued ticket as far as the request's [Patience] allows, which normally means
// while its pods are working. It reports whether the new deadline is in the future, and reports false if the request has no
// Patience.
func (t *Ticket) Extend(now time.Time) bool {
	if t.patience == nil || t.inAll == nil {
		return false
	}
	t.due, _ = t.patience.Extend(now)
	return t.due.After(now)
}

// Polls reports whether the caller that got this ticket must start calling [Queues.Poll] for the model, because no poll was
// scheduled yet.
func (t *Ticket) Polls() bool { return t.polls }

// finish ends the ticket's wait with the result err, and calls the ticket's end function.
func (t *Ticket) finish(now time.Time, err error) {
	t.err = err
	t.end(now, err)
}

// needs holds a request's constraints on the choice of pod or region.
type needs struct {
	frontend core.Frontend
	engine   string
	// fingerprint is the model fingerprint (version and configuration) that the pod must have, if any.
	fingerprint core.Fingerprint
	tried       bool // the request excludes some pods, such as those that it has already tried
	// residency and boundKey restrict spillover. boundKey is the ID of the request's API key if that key is bound to
	// certain regions or the request has a last resort. Otherwise it is empty.
	residency core.Residency
	boundKey  string
	resorts   bool // the request has a last resort
}

func needsOf(req *Entry) needs {
	n := needs{frontend: req.Frontend, fingerprint: req.fingerprint, tried: req.isRetry || req.isPinned || req.Version != 0, residency: req.Residency}
	n.engine = req.Engine
	if n.resorts = req.hasLastResort; n.resorts || len(req.AllowedRegions) > 0 {
		n.boundKey = req.Key
	}
	return n
}
