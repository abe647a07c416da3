package totals

import (
	"cmp"
	"regexp"
	"sync"
	"time"
)

// Ending says what is known about the end of a run. A higher value is better knowledge. The values are stored.
type Ending int

// The endings of a run.
const (
	Running  Ending = iota // as far as is known
	Vanished               // it may have had usage between Seen and Gone
	Retired                // it was drained, read, and then removed from the fleet
	Finished               // it stopped after counting its last request
)

// Run describes the time from one start of an agent to its stop. The totals of release 0.4.0 or earlier form one run,
// whose ID is that of their ledger.
type Run struct {
	Agent string `json:"agent,omitempty"` // empty outside a fleet
	// Region is set by directors, from the agent's certificate. It replaces the region of the rows.
	Region string    `json:"region,omitempty"`
	Seen   time.Time `json:"seen"` // Weights includes all usage until this time
	Ending Ending    `json:"ending,omitempty"`
	Gone   time.Time `json:"gone,omitzero"`
	// Weights holds the highest weight that each sheet is known to have reached.
	Weights map[period]int64 `json:"weights,omitempty"`
	// Uncounted is a time in which the run had usage that it could not count or keep.
	Uncounted span `json:"uncounted,omitzero"`
	// Rebuilt marks the totals of an older release whose ledger's ID was lost. Directors may have them under that ID,
	// and so get no copy.
	Rebuilt bool `json:"rebuilt,omitempty"`
}

// span is an interval of time. If only From is zero, its start is unknown.
type span struct {
	From time.Time `json:"from,omitzero"`
	To   time.Time `json:"to"`
}

func (s span) union(t span) span {
	if s.To.IsZero() || t.To.IsZero() {
		return cmp.Or(s, t)
	}
	if t.From.Before(s.From) {
		s.From = t.From
	}
	s.To = later(s.To, t.To)
	return s
}

func (s span) overlaps(since, until string) bool {
	return !s.To.IsZero() && dayOf(s.From) <= until && since <= dayOf(s.To)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// validID matches the ID of a run, which becomes part of a file's name.
var validID = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z0-9]{1,40}$`) })

const (
	maxPeriods = 1000 // of one run, which normally has up to 93 days and 13 months
	maxName    = 512
)

func (r *Run) valid() bool {
	for p := range r.Weights {
		if !p.valid() {
			return false
		}
	}
	return len(r.Agent) <= maxName && Running <= r.Ending && r.Ending <= Finished
}

// supersedes reports whether r has later knowledge of the run's end than old.
func (r *Run) supersedes(old *Run) bool {
	if isFinished := r.Ending == Finished; isFinished != (old.Ending == Finished) {
		return isFinished
	}
	return cmp.Or(r.Seen.Compare(old.Seen), cmp.Compare(r.Ending, old.Ending), old.Gone.Compare(r.Gone)) > 0
}

// storedRun is a run with the sheets that a store has of it.
type storedRun struct {
	Run
	sheets  map[period]*sheet
	version uint64 // the store's version at the latest change
}

// held returns the weight that the store has for a period.
func (r *storedRun) held(p period) (weight int64) {
	if s := r.sheets[p]; s != nil {
		return s.Weight
	}
	if p.isMonth() {
		for day, s := range r.sheets {
			if day.month() == p {
				weight = plus(weight, s.Weight)
			}
		}
	}
	return weight
}

// isFolded reports whether p is a day whose sheet has been replaced by that of its month.
func (r *storedRun) isFolded(p period) bool { return !p.isMonth() && r.sheets[p.month()] != nil }
