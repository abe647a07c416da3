package budget

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// How classifies an attempt that failed before the client received a response.
type How uint8

// Kinds of failure. A request that certainly did not start is retried if its body is available.
// One that may have started is retried only if running twice is harmless, and never after a
// timeout, when the pod may still be working on it.
const (
	Ended     How = iota // not retryable, such as a timeout or a client disconnect
	NoRoom               // a peer region rejected it for lack of capacity
	NotBegun             // the destination reported that it did not start
	Draining             // the pod is shutting down
	Busy                 // the pod's queue rejected it, but earlier steps of a Triton ensemble may have run
	BusyTold             // like Busy, but inferred from an error text that may quote the client's input
	Unreached            // connecting timed out
	Unwritten            // the connection failed before anything was written
	Lost                 // the connection failed after sending
	Told                 // the first event was an error that may be the pod's fault
	Ailing               // status 502, 503 or 504
	Failed               // an error response caused by either the pod or the request
	Aborted              // the pod dropped the request before any output: it died, or rejected the request
)

// Attempt describes a failed attempt to [Tries.Again].
type Attempt struct {
	How How
	// Resendable means that the body can be sent again.
	Resendable bool
	// Repeatable means that a retry is allowed even if the request started. See
	// [Tries.Repeatable].
	Repeatable bool
	// Shown means that the client may have received part of the response.
	Shown bool
	// Doubted means that the request was already retried on another pod after an
	// error that it may have caused.
	Doubted bool
	// Paid means that the retry was already reserved with [Models.Death], or needs no budget.
	Paid bool
}

// Tries counts one request's failed attempts. Budgets and Model are required.
type Tries struct {
	Budgets *Models
	Model   regions.ModelName
	// Replays limits retries after a destination is lost with the request in flight. Misses limits
	// retries of a request that did not start.
	Replays, Misses int

	replays, misses int
	from            sender.ID
}

// Begin registers the request, like [Models.Begin]. Its retries then count toward its sender's share of the budget.
func (t *Tries) Begin(now time.Time, req *regions.Request) {
	t.from = sender.Of(req)
	t.Budgets.begin(now, t.Model, t.from)
}

// Right refunds a retry that succeeded; see [Budget.Right].
func (t *Tries) Right(now time.Time) { t.Budgets.right(now, t.Model, t.from) }

// Repeatable reports whether the Replays limit allows another retry.
func (t *Tries) Repeatable() bool { return t.replays < t.Replays }

// Replayed reports whether the request was retried after it may have started.
func (t *Tries) Replayed() bool { return t.replays > 0 }

// RefundReplay allows one more retry of a request that may have started.
func (t *Tries) RefundReplay() { t.replays = max(0, t.replays-1) }

// Miss counts an attempt that did not start, and reports whether another is allowed.
func (t *Tries) Miss() bool {
	t.misses++
	return t.misses <= t.Misses
}

// Again reports whether to retry after the given attempt, and charges the limits and budgets.
func (t *Tries) Again(now time.Time, a Attempt) bool {
	switch a.How {
	case NoRoom:
		return a.Resendable
	case NotBegun, Unwritten:
		return a.Resendable && t.Miss()
	case Draining:
		return t.Miss()
	case Busy:
		return a.Repeatable && t.Miss() && t.Budgets.Error(now, t.Model)
	case BusyTold:
		return a.Repeatable && t.Miss() && t.Budgets.doubt(now, t.Model, t.from)
	case Unreached:
		return a.Resendable && t.Miss() && (a.Paid || t.Budgets.Error(now, t.Model))
	case Told:
		// The pod reported an error before any output. Retry once; if a second pod also reports an
		// error, the client gets that error.
		return !a.Doubted && a.Repeatable && !a.Shown && t.Miss() && t.Budgets.doubt(now, t.Model, t.from)
	case Ailing:
		return !a.Doubted && a.Repeatable && t.Budgets.Error(now, t.Model)
	case Failed:
		return !a.Doubted && a.Repeatable && t.Budgets.doubt(now, t.Model, t.from)
	case Lost, Aborted:
		if !a.Repeatable || a.Shown {
			return false
		}
		t.replays++
		// The pod may have aborted in order to reject the request, so try the
		// budget for request-caused errors before the one for crashes.
		doubt := a.How == Aborted && !a.Paid && t.Budgets.doubt(now, t.Model, t.from)
		return a.Paid || doubt || t.Budgets.Death(now, t.Model)
	default:
		return false
	}
}

// Renew resets the counters, for the next request on a stream.
func (t *Tries) Renew() { t.replays, t.misses = 0, 0 }
