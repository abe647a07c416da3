// Package usagefile appends request records to a rotating JSON Lines file, and restores an agent's
// totals from that file after a restart.
//
// For the file usage.jsonl, rotated files are named usage-00000001.jsonl and so on. Each rotation
// also saves the totals so far in usage.jsonl.totals.d, so a restart reads only the current file.
package usagefile

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

const (
	// flushInterval is how often records are handed to the kernel, after which they survive kill -9.
	flushInterval = 200 * time.Millisecond
	// syncInterval is how often written records are synced, after which they survive a power cut.
	syncInterval = time.Second
	// maxPending bounds the bytes of records that wait in memory while the file cannot be written. It
	// holds about 60,000 records.
	maxPending = 32 << 20
)

// Options configures a [File].
type Options struct {
	Path string
	// Agent is the name by which reports refer to the writer. It is empty outside a fleet.
	Agent string
	// MaxSize is the size in bytes at which the file is rotated.
	MaxSize int64
	// MaxFiles is the number of rotated files to keep. Zero keeps all.
	MaxFiles int
	Now      func() time.Time // nil means time.Now
	Logger   *slog.Logger
	Registry *prometheus.Registry
}

// File writes records and keeps their totals. Add and Totals are safe for concurrent use and never wait
// for the disk. The other methods must be called from one goroutine at a time.
type File struct {
	opts    Options
	dropped prometheus.Counter
	failed  prometheus.Counter
	failing bool // the latest flush failed, which has been logged

	mu      sync.Mutex     // also keeps the records in the order of their numbers
	ledger  *totals.Store  // the totals of all records, including those from before a restart; nil until restored
	early   []usage.Record // the pending records, while ledger is nil
	pending []byte
	added   bool // Add has been called
	// lost is the number of records that were dropped, and unnoted the part of them that no later record mentions.
	lost, unnoted int
	uncounted     time.Time // of the first record that was dropped while ledger was nil

	disk    userfile.Disk // runs all operations on the files and on the fields below
	out     *os.File      // nil after a rotation, until the next write
	size    int64
	rotated int  // number of the latest rotated file
	stale   bool // another program has changed the file, so only the totals have all its records
	backlog bool // the latest write failed

	syncFile   func(*os.File) error // tests replace it
	synced     time.Time            // when the latest successful sync began
	hasNewData bool                 // out has been written since then
	hasNewName bool                 // out has been opened since then
}

// misconfigured marks an error that waiting for the disk does not fix.
type misconfigured struct{ error }

// Open restores the totals and opens or creates the file. It fails only if the path is not this agent's to
// write. If the disk is read-only, full or hung, records wait in memory and [File.Run] keeps trying.
func Open(o Options) (*File, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	f := &File{opts: o, dropped: newDroppedCounter(o.Registry), failed: newFailedCounter(o.Registry), syncFile: (*os.File).Sync}
	err := f.disk.Do(f.open)
	if errors.As(err, new(misconfigured)) {
		return nil, fmt.Errorf("open usage file: %w", err)
	}
	f.report(err)
	return f, nil
}

// open restores the totals and opens the file, unless that has been done.
func (f *File) open() error {
	if _, err := f.Totals(); err != nil {
		if err := f.restore(); err != nil {
			return err
		}
	}
	if f.out != nil {
		return nil
	}
	return f.reopen()
}

// Totals returns the totals of all records. It fails until those from before a restart have been read.
func (f *File) Totals() (*totals.Store, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ledger == nil {
		return nil, fmt.Errorf("the totals in %s have not been read yet; the agent's log gives the reason", f.opts.Path)
	}
	return f.ledger, nil
}

// setTotals starts to use restored totals, and adds the records that arrived meanwhile.
func (f *File) setTotals(ledger *totals.Store) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pending = nil
	for _, r := range f.early {
		r.Run, r.Seq = ledger.Add(&r)
		f.pending = appendRecord(f.pending, &r)
	}
	if !f.uncounted.IsZero() {
		ledger.NoteUncounted(f.uncounted)
	}
	f.uncounted = time.Time{}
	f.ledger = ledger
	f.early = nil
}

// noteUncounted makes reports warn that some records since the given time were never added.
func (f *File) noteUncounted(since time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ledger == nil {
		f.uncounted = since
		return
	}
	f.ledger.NoteUncounted(since)
}

// Add queues a record for writing and adds it to the totals.
func (f *File) Add(r *usage.Record) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.added = true
	before := len(f.pending)
	line := *r
	line.Lost = f.unnoted
	if f.ledger != nil {
		line.Run, line.Seq = f.ledger.Add(r)
	}
	if f.pending = appendRecord(f.pending, &line); len(f.pending) > maxPending {
		f.pending = f.pending[:before]
		f.lost++
		f.unnoted++
		f.dropped.Inc()
		if f.ledger == nil && f.uncounted.IsZero() {
			f.uncounted = r.Time
		}
		return
	}
	if f.unnoted = 0; f.ledger == nil {
		f.early = append(f.early, line)
	}
}

// Run writes records until ctx is canceled. A write that fails is logged and tried again.
func (f *File) Run(ctx context.Context) {
	for wakeup.Rest(ctx, flushInterval) {
		f.report(f.disk.Do(func() error { return errors.Join(f.flush(), f.syncIfDue(time.Now())) }))
	}
}

// syncIfDue syncs the written records at most once per syncInterval. It leaves an idle disk alone.
func (f *File) syncIfDue(now time.Time) error {
	if f.out == nil || !f.hasNewData || now.Sub(f.synced) < syncInterval {
		return nil
	}
	if err := f.syncFile(f.out); err != nil {
		return err
	}
	if f.hasNewName {
		if err := atomicfile.SyncDir(filepath.Dir(f.opts.Path)); err != nil {
			return err
		}
	}
	f.synced = now
	f.hasNewData = false
	f.hasNewName = false
	return nil
}

// report counts a failure, and logs when failures begin and end.
func (f *File) report(err error) {
	if err != nil {
		f.failed.Inc()
	}
	switch {
	case err != nil && !f.failing:
		f.opts.Logger.Error("failed to write the usage file; up to 32 MiB of records wait in memory until it can be written", "file", f.opts.Path, "error", err)
	case err == nil && f.failing:
		f.opts.Logger.Info("the usage file can be written again")
	}
	f.failing = err != nil
	diagnostics.Wrote(f.opts.Logger, "the usage records", err)
}

// Close writes the remaining records and closes the file. It fails if the file lacks any record that was added.
func (f *File) Close() error {
	err := f.disk.Do(func() error { return errors.Join(f.flush(), f.finish(), f.closeFile()) })
	f.mu.Lock()
	defer f.mu.Unlock()
	switch lost := f.lost + bytes.Count(f.pending, []byte("\n")); {
	case lost > 0:
		return errors.Join(fmt.Errorf("%d request records were lost, because the usage file %s could not be written", lost, f.opts.Path), err)
	case err != nil && f.added:
		return fmt.Errorf("close usage file: %w", err)
	default:
		return nil
	}
}

// finish ends the run and saves its totals.
func (f *File) finish() error {
	if f.ledger == nil {
		return nil
	}
	return errors.Join(f.ledger.Finish(), f.ledger.Close())
}

func (f *File) closeFile() error {
	if f.out == nil {
		return nil
	}
	out := f.out
	f.out = nil
	return errors.Join(out.Sync(), out.Close())
}

// flush writes the pending records, and then rotates the file if it is full.
func (f *File) flush() error {
	if f.out != nil && !f.intact() {
		f.stale = true
		_ = f.closeFile() // the file is no longer ours
	}
	if err := f.open(); err != nil {
		return err
	}
	f.mu.Lock()
	lines := f.pending
	f.pending = nil
	if !f.backlog { // or else lines is large, and is likely to be put back
		f.pending = make([]byte, 0, len(lines)+len(lines)/8) // growing it would copy the records again and again
	}
	f.mu.Unlock()
	err := f.write(lines)
	f.backlog = err != nil
	if err != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.pending = append(lines, f.pending...)
		return err
	}
	if !f.stale && f.size < f.opts.MaxSize {
		return nil
	}
	return f.rotate()
}

// write appends either all of lines to the file or none, so that a retry duplicates no record.
func (f *File) write(lines []byte) error {
	if len(lines) == 0 {
		return nil
	}
	if _, err := f.out.Write(lines); err != nil {
		return errors.Join(err, f.out.Truncate(f.size))
	}
	f.size += int64(len(lines))
	f.hasNewData = true
	return nil
}

// intact reports whether the open file is still at its path and has not been truncated.
func (f *File) intact() bool {
	open, errOpen := f.out.Stat()
	named, errNamed := os.Stat(f.opts.Path)
	return errOpen == nil && errNamed == nil && os.SameFile(open, named) && open.Size() >= f.size
}

// lock takes the lock of a file, and reports false if another agent has it. It outwaits rhumb usage, which tests the lock.
func lock(file *os.File) bool {
	for range 5 {
		// File systems without locks return other errors, which are ignored.
		if !errors.Is(syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
			return true
		}
		wakeup.Sleep(context.Background(), 10*time.Millisecond)
	}
	return false
}

// reopen opens the current file for appending.
func (f *File) reopen() error {
	out, err := os.OpenFile(f.opts.Path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o640)
	if err != nil {
		return err
	}
	if !lock(out) {
		return errors.Join(misconfigured{fmt.Errorf("another agent is writing %s; give each agent its own file", f.opts.Path)}, out.Close())
	}
	if f.size, err = endLastLine(out); err != nil {
		return errors.Join(err, out.Close())
	}
	f.out = out
	f.hasNewName = true
	return nil
}
