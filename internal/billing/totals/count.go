package totals

import (
	"errors"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// counter holds the usage that is not in a sheet yet, so that counting never waits for the disk or for compression.
type counter struct {
	settling sync.Mutex // held while pending moves to the sheets

	mu      sync.Mutex
	seq     int64
	pending map[sheetID]*table
}

type sheetID struct {
	run    string
	period period
}

func (c *counter) tableLocked(id sheetID) *table {
	if c.pending == nil {
		c.pending = map[sheetID]*table{}
	}
	t := c.pending[id]
	if t == nil {
		t = new(table)
		c.pending[id] = t
	}
	return t
}

func (c *counter) addLocked(run string, seq int64, row usage.Row, basis usage.Basis) {
	t := c.tableLocked(sheetID{run, period(row.Day)})
	t.add(row, &usage.Lot{Basis: basis, CachedEstimated: row.EstimatedCached > 0})
	t.through = max(t.through, seq)
}

// Begin starts the run for which [Store.Add] counts. Call it once, before the store is shared.
func (s *Store) Begin(agent string) {
	s.Conclude(func(string, *Run) Ending { return Vanished })
	s.own = newID()
	s.update(func() {
		if s.Ledger == "" {
			s.Ledger = newID()
		}
		s.learnLocked(s.Ledger, Run{Agent: agent, Seen: s.now(), Ending: Finished})
		s.learnLocked(s.own, Run{Agent: agent, Seen: s.now()})
	})
}

// Add counts a record. It returns the run and sequence number that the record must have in the usage file.
func (s *Store) Add(r *usage.Record) (run string, seq int64) {
	row, counts := r.Row()
	c := &s.counter
	c.mu.Lock()
	defer c.mu.Unlock()
	c.seq++
	if counts {
		c.addLocked(s.own, c.seq, row, r.Pricing)
	}
	return s.own, c.seq
}

// NoteUncounted records that some requests since the given time were not passed to [Store.Add].
func (s *Store) NoteUncounted(since time.Time) {
	s.update(func() { s.learnLocked(s.own, Run{Uncounted: span{since, s.now()}}) })
}

// Finish records that the run has counted its last request.
func (s *Store) Finish() error {
	if err := s.settle(); err != nil {
		return err
	}
	s.update(func() { s.learnLocked(s.own, Run{Seen: s.now(), Ending: Finished}) })
	return nil
}

// settle moves the pending usage to the sheets. Usage whose sheet cannot be read stays pending.
func (s *Store) settle() (failed error) {
	c := &s.counter
	c.settling.Lock()
	defer c.settling.Unlock()
	now := s.now()
	c.mu.Lock()
	pending := c.pending
	c.pending = nil
	c.mu.Unlock()
	for id, added := range pending {
		if err := s.extend(id, added); err != nil {
			failed = errors.Join(failed, err)
			c.mu.Lock()
			c.tableLocked(id).addTable(added)
			c.mu.Unlock()
		}
	}
	if failed == nil && s.own != "" {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.learnLocked(s.own, Run{Seen: now})
	}
	return failed
}

// extend adds usage to a sheet.
func (s *Store) extend(id sheetID, added *table) error {
	t, err := s.tableOf(s.find(id.run, id.period))
	if err != nil {
		return err
	}
	t.addTable(added)
	sh, weight := t.encode(id.run, id.period), added.weight()
	s.update(func() {
		if id.run == s.own { // the weight must show the loss of an earlier version of the sheet
			weights := s.runs[s.own].Weights
			weights[id.period] = plus(weights[id.period], weight)
		}
		s.putLocked(sh)
	})
	return nil
}

// tableOf returns the sum of sheets, of which it skips those that are nil or lost.
func (s *Store) tableOf(sheets ...*sheet) (*table, error) {
	t := new(table)
	for _, sh := range sheets {
		if sh == nil {
			continue
		}
		switch h, _, err := s.read(sh, t.add); {
		case err == nil:
			t.through = max(t.through, h.Through)
		case !isLost(err):
			return nil, err
		}
	}
	return t, nil
}
