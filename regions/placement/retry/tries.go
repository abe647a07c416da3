package retry

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// Tries counts one request's failed attempts. Budgets and Model are required.
type Tries struct {
	Budgets *Budgets
	Model   core.ModelName
	// Replays limits retries after a destination is lost with the request in flight. Misses limits
	// retries of a request that did not start.
	Replays, Misses int

	replays, misses int
	from            sender.ID
}

// Begin registers the request, until [Budgets.End]. Its retries then count toward its sender's share of the budget.
func (t *Tries) Begin(now time.Time, req *core.Request) {
	t.from = sender.Of(req)
	t.Budgets.begin(now, t.Model, t.from)
}

// Refund returns a retry that succeeded to its budget; see [Budget.Refund].
func (t *Tries) Refund(now time.Time) { t.Budgets.refund(now, t.Model, t.from) }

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

// Charge reports whether the limits and budgets allow a retry after a cause, and charges them. The caller has checked
// that the request may run twice.
func (t *Tries) Charge(now time.Time, cause Cause) bool {
	switch cause {
	case Busy:
		return t.Miss() && t.Budgets.Error(now, t.Model)
	case BusyTold:
		return t.Miss() && t.Budgets.doubt(now, t.Model, t.from)
	case Ailing:
		return t.Budgets.Error(now, t.Model)
	case Lost:
		t.replays++
		return t.Budgets.Death(now, t.Model)
	case Aborted:
		t.replays++
		// The pod may have aborted in order to reject the request, so try the
		// budget for request-caused errors before the one for crashes.
		return t.Budgets.doubt(now, t.Model, t.from) || t.Budgets.Death(now, t.Model)
	default:
		return t.Budgets.doubt(now, t.Model, t.from)
	}
}

// Renew resets the counters, for the next request on a stream.
func (t *Tries) Renew() { t.replays, t.misses = 0, 0 }
