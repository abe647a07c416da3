package totals

import (
	"cmp"
	"crypto/rand"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// Store holds sheets and the index of their runs. It is safe for concurrent use.
type Store struct {
	dir      string // empty if nothing is saved
	readOnly bool
	now      func() time.Time
	own      string // the ID of the run that Add counts for; empty in a director

	reading, writing userfile.Disk
	closed           atomic.Bool

	counter counter
	lastUse lastUse

	mu sync.Mutex // never held while the disk is used
	facts
	runs      map[string]*storedRun
	sightings map[string]span // when each agent was seen alive
	obsolete  []string        // files to delete once their replacements are saved
	loaded    bool
	dirty     bool // the saved index lacks more than the passing of time
	// instance changes when a sheet is lost, and version increases with each change. See Cursor.
	instance string
	version  uint64
}

// facts holds what the index says about the store as a whole.
type facts struct {
	History history `json:"history"`
	// Expired is the latest month that has been deleted because of its age.
	Expired period `json:"expired,omitempty"`
	// Restored lists the times between backups and their restores. Other stores may have that usage, so it is not copied.
	Restored []span `json:"restored,omitempty"`
	// Prices is a copy of the terms, for reports from the files alone.
	Prices budget.Terms `json:"prices,omitzero"`

	// The remaining fields are an agent's.

	// Collected is the earliest time at which a director that has read this store began to collect.
	Collected time.Time `json:"collected,omitzero"`
	// Ledger is the ID under which release 0.4.0 and earlier know these totals.
	Ledger string `json:"ledger,omitempty"`
	// Rotated is the number of the last rotated file whose records the sheets include.
	Rotated int `json:"rotated,omitempty"`
	// Imported is the time of the latest record without a run that the sheets include.
	Imported time.Time `json:"imported,omitzero"`
}

// history says how far back a store's knowledge goes.
type history struct {
	Since   time.Time `json:"since"`
	Partial bool      `json:"partial,omitempty"` // there may have been runs before Since
}

// New returns an empty store that saves to dir, or only keeps its totals in memory if dir is empty.
func New(dir string, now func() time.Time) *Store {
	s := &Store{
		dir: dir, now: func() time.Time { return now().UTC() }, instance: newID(), loaded: dir == "", dirty: true,
		runs: map[string]*storedRun{}, sightings: map[string]span{},
	}
	s.History.Since = s.now()
	return s
}

// idLength gives an ID 80 random bits. Every record has one.
const idLength = 16

func newID() string { return rand.Text()[:idLength] }

// update runs a change of the index under the store's lock.
func (s *Store) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	s.dirty = true
}

// runLocked returns a run, which it adds if it is unknown.
func (s *Store) runLocked(id string) *storedRun {
	if s.runs[id] == nil {
		s.runs[id] = &storedRun{Run: Run{Weights: map[period]int64{}}, sheets: map[period]*sheet{}}
		s.changedLocked(s.runs[id])
	}
	return s.runs[id]
}

func (s *Store) changedLocked(r *storedRun) {
	s.version++
	r.version = s.version
	s.dirty = true
}

// learnLocked merges knowledge of a run into the index.
func (s *Store) learnLocked(id string, news Run) {
	r := s.runLocked(id)
	r.Agent = cmp.Or(r.Agent, news.Agent)
	r.Region = cmp.Or(r.Region, news.Region)
	r.Rebuilt = r.Rebuilt || news.Rebuilt
	for p, weight := range news.Weights {
		if weight > r.Weights[p] && s.keepsLocked(r, p) {
			r.Weights[p] = weight
			s.changedLocked(r)
		}
	}
	if all := r.Uncounted.union(news.Uncounted); all != r.Uncounted {
		r.Uncounted = all
		s.changedLocked(r)
	}
	if news.supersedes(&r.Run) {
		// An idle run causes one write a day.
		needsSaving := s.dirty || news.Ending != r.Ending || dayOf(news.Seen) != dayOf(r.Seen)
		r.Seen, r.Ending, r.Gone = news.Seen, news.Ending, news.Gone
		s.changedLocked(r)
		s.dirty = needsSaving
	}
}

// keepsLocked reports whether the store keeps a sheet of the run for that period.
func (s *Store) keepsLocked(r *storedRun, p period) bool {
	return p.month() > s.Expired && !r.isFolded(p)
}

// putLocked stores a sheet and reports true, unless the store has more usage for its run and period.
func (s *Store) putLocked(sh *sheet) bool {
	r := s.runLocked(sh.Run)
	if !s.keepsLocked(r, sh.Period) || sh.Weight < r.held(sh.Period) {
		return false
	}
	known := sh.Weight
	if sh.Period.isMonth() {
		known = max(known, s.dropLocked(r, func(p period) bool { return !p.isMonth() && p.month() == sh.Period }))
	}
	s.changedLocked(r)
	sh.version = s.version
	r.sheets[sh.Period] = sh
	r.Weights[sh.Period] = max(r.Weights[sh.Period], known)
	return true
}

// dropLocked deletes periods of a run, and returns the sum of their known weights.
func (s *Store) dropLocked(r *storedRun, matches func(period) bool) (dropped int64) {
	for p, weight := range r.Weights {
		if !matches(p) {
			continue
		}
		if sh := r.sheets[p]; sh != nil && s.dir != "" {
			s.obsolete = append(s.obsolete, sh.fileName())
		}
		dropped = plus(dropped, weight)
		delete(r.Weights, p)
		delete(r.sheets, p)
		s.dirty = true
	}
	return dropped
}

// find returns the sheet of a run and period, or nil.
func (s *Store) find(run string, p period) *sheet {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.runs[run]; r != nil {
		return r.sheets[p]
	}
	return nil
}

// selectSheets returns the sheets that match. It calls matches under the store's lock.
func (s *Store) selectSheets(matches func(*sheet) bool) []*sheet {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.selectLocked(matches)
}

func (s *Store) selectLocked(matches func(*sheet) bool) (found []*sheet) {
	for _, r := range s.runs {
		for _, sh := range r.sheets {
			if matches(sh) {
				found = append(found, sh)
			}
		}
	}
	return found
}

// Conclude sets the ending of each run that is not known to have ended. judge must not use the store.
func (s *Store) Conclude(judge func(id string, r *Run) Ending) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, r := range s.runs {
		if r.Ending != Running {
			continue
		}
		if ending := judge(id, &r.Run); ending != Running {
			s.learnLocked(id, Run{Seen: r.Seen, Ending: ending, Gone: later(r.Seen, s.now())})
		}
	}
}

// SeenUntil returns the latest time at which a run of the agent was read, or zero.
func (s *Store) SeenUntil(agent string) (seen time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.runs {
		if r.Agent == agent {
			seen = later(seen, r.Seen)
		}
	}
	return seen
}

// Terms returns the terms that reports apply.
func (s *Store) Terms() budget.Terms {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Prices
}

// SetTerms replaces them.
func (s *Store) SetTerms(terms budget.Terms) {
	if !reflect.DeepEqual(terms, s.Terms()) {
		s.update(func() { s.Prices = terms })
	}
}

// NoteEarlierUse records that runs may have ended before the store began to collect. Loading or copying from a store
// that is older cancels that.
func (s *Store) NoteEarlierUse() { s.update(func() { s.History.Partial = true }) }

func (s *Store) extendHistoryLocked(h history) {
	if !h.Since.IsZero() && h.Since.Before(s.History.Since) {
		s.History = h
		s.dirty = true
	}
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
