package budget

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// How is how an attempt ended before its answer began for the client.
type How uint8

// The ways for an attempt to end. What provably has not begun to run goes on anywhere, as
// long as its body is there. What may have run goes on only if running it twice is
// harmless, once, and never after a timeout: the pod may still be at it.
const (
	Ended     How = iota // otherwise, such as by a timeout or the client's departure
	NoRoom               // another region had none, and told before it began
	NotBegun             // the place told that it had not begun
	Draining             // the pod refused it since it shuts down
	Busy                 // the pod refused it for want of room, of which parts of an ensemble may have run
	BusyTold             // likewise, in words that may be the client's own
	Unreached            // no connection could be had in time
	Unwritten            // the place was lost before anything was written
	Lost                 // the place was lost
	Told                 // the pod's first word was an error that may be its own
	Ailing               // the answer is a status by which a pod says that it is in trouble
	Failed               // the answer is an error that may be the pod's or the request's own
	Aborted              // the pod dropped the request before any output: it died, or rejected the request
)

// Attempt is what decides on whether another attempt may follow one.
type Attempt struct {
	How How
	// Resendable is that what was sent can be sent again.
	Resendable bool
	// Repeatable is that it may be sent again although it may have begun to run, see
	// [Tries.Repeatable].
	Repeatable bool
	// Shown is that the client may have got something of the answer.
	Shown bool
	// Doubted is that another pod was heard already on an error like this.
	Doubted bool
	// Paid is that the budget for deaths was asked already, and had enough.
	Paid bool
}

// Tries is what one request has had of attempts that were for nothing. Budgets and Model
// are required.
type Tries struct {
	Budgets *Models
	Model   regions.ModelName
	// Replays is how many times the request is sent again that a place was lost with, and
	// Misses how many more places are tried for those that it could not even be sent to.
	Replays, Misses int

	replays, misses int
}

// Repeatable reports that the request may be sent once more although it may have run.
func (t *Tries) Repeatable() bool { return t.replays < t.Replays }

// Replayed reports that it was sent again although it may have run.
func (t *Tries) Replayed() bool { return t.replays > 0 }

// Miss counts an attempt for which nobody worked, and reports that another is allowed.
func (t *Tries) Miss() bool {
	t.misses++
	return t.misses <= t.Misses
}

// Again reports that a request is to be tried elsewhere after an attempt that ended so, and
// takes what that costs.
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
		return a.Repeatable && t.Miss() && t.Budgets.Doubt(now, t.Model)
	case Unreached:
		return a.Resendable && t.Miss() && t.Budgets.Error(now, t.Model)
	case Told:
		// Nothing was made. What a second pod says counts.
		return !a.Doubted && a.Repeatable && !a.Shown && t.Miss() && t.Budgets.Doubt(now, t.Model)
	case Ailing:
		return !a.Doubted && a.Repeatable && t.Budgets.Error(now, t.Model)
	case Failed:
		return !a.Doubted && a.Repeatable && t.Budgets.Doubt(now, t.Model)
	case Lost, Aborted:
		if !a.Repeatable || a.Shown {
			return false
		}
		t.replays++
		// Rejected requests must not be the first to use up the budget for crashes.
		doubt := a.How == Aborted && !a.Paid && t.Budgets.Doubt(now, t.Model)
		return a.Paid || doubt || t.Budgets.Death(now, t.Model)
	default:
		return false
	}
}

// Renew forgets the attempts so far, for what is as good as another request.
func (t *Tries) Renew() { t.replays, t.misses = 0, 0 }
