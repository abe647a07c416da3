package usagefile

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

const (
	// maxHeld bounds the records that wait while another process has the file.
	maxHeld = 200_000
	// heldBatch is a number of records that fits well within maxPending.
	heldBatch = 10_000
)

// Shared is a usage file that processes write in turn. Records wait in memory while this one does not have it. Add, File
// and TakeHeld are safe for concurrent use. The other methods must not overlap with each other or with [File.Run].
type Shared struct {
	Options Options

	metrics *prometheus.Registry // those of file

	mu   sync.Mutex
	file *File // nil while another process has it
	held []usage.Record
	lost int
	// lostSince is the time of the first lost record that the totals do not know of.
	lostSince time.Time
}

// File returns the open file, or nil.
func (s *Shared) File() *File {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.file
}

// Add is like [File.Add].
func (s *Shared) Add(r *usage.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.file != nil:
		s.file.Add(r)
	case len(s.held) < maxHeld:
		s.held = append(s.held, *r)
	default:
		s.lost++
		s.lostSince = cmp.Or(s.lostSince, r.Time)
		if s.lost == 1 {
			s.Options.Logger.Error("dropping usage records, because too many wait for the other process of this gateway; stop the older one", "waiting", maxHeld)
		}
	}
}

// CountFailure counts a failed attempt to save the totals. It is safe for concurrent use.
func (s *Shared) CountFailure() {
	if f := s.File(); f != nil {
		f.failed.Inc()
	}
}

// TakeHeld removes the oldest records that wait, up to a batch.
func (s *Shared) TakeHeld() []usage.Record {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := min(len(s.held), heldBatch)
	batch := s.held[:n:n]
	s.held = s.held[n:]
	if len(s.held) == 0 {
		s.held = nil
	}
	return batch
}

// Acquire opens the file, unless it is open, and writes the records that have waited.
func (s *Shared) Acquire() error {
	if s.File() != nil {
		return nil
	}
	o := s.Options
	o.Registry = prometheus.NewRegistry()
	f, err := Open(o)
	if err != nil {
		return err
	}
	s.metrics = o.Registry
	s.Options.Registry.MustRegister(s.metrics)
	s.setFile(f)
	for batch := s.TakeHeld(); len(batch) > 0; batch = s.TakeHeld() {
		for i := range batch {
			f.Add(&batch[i])
		}
		f.report(f.disk.Do(f.flush))
	}
	return nil
}

// Release closes the file for another process. It keeps a file that cannot be written, whose pending records would be lost.
func (s *Shared) Release() error {
	f := s.File()
	if f == nil {
		return nil
	}
	if err := f.disk.Do(f.flush); err != nil {
		return fmt.Errorf("write the usage file: %w", err)
	}
	s.setFile(nil)
	s.Options.Registry.Unregister(s.metrics)
	return f.Close()
}

func (s *Shared) setFile(f *File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.file = f
	if f != nil && !s.lostSince.IsZero() {
		f.noteUncounted(s.lostSince)
		s.lostSince = time.Time{}
	}
}

// Close is like [File.Close].
func (s *Shared) Close() (err error) {
	if f := s.File(); f != nil {
		err = f.Close()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if lost := s.lost + len(s.held); lost > 0 {
		err = errors.Join(err, fmt.Errorf("%d request records were lost, because another process had the usage file %s", lost, s.Options.Path))
	}
	return err
}
