// Package usagefile appends request records to a rotating JSON Lines file, and restores an agent's
// totals from that file after a restart.
//
// For the file usage.jsonl, rotated files are named usage-00000001.jsonl and so on. Each rotation
// also saves the totals so far in usage.jsonl.totals, so a restart reads only the current file.
package usagefile

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/regions/usage"
)

const (
	// flushInterval is how often records are handed to the kernel, after which they survive kill -9.
	flushInterval = 200 * time.Millisecond
	// maxPending bounds the bytes of records that wait in memory while the file cannot be written. It
	// holds about 60,000 records.
	maxPending = 32 << 20
)

// Options configures a [File].
type Options struct {
	Path string
	// MaxSize is the size in bytes at which the file is rotated.
	MaxSize int64
	// MaxFiles is the number of rotated files to keep. Zero keeps all.
	MaxFiles int
	Logger   *slog.Logger
	Registry *prometheus.Registry
}

// File writes records and keeps their totals. Add is safe for concurrent use and never waits for the
// disk. The other methods must be called from one goroutine at a time.
type File struct {
	// Ledger has the totals of all records, including those from before a restart.
	Ledger *usage.Ledger

	opts    Options
	dropped prometheus.Counter

	mu      sync.Mutex // also orders changes of Ledger, so that saved totals match the rotated files
	pending []byte

	out     *os.File // nil after a rotation, until the next write
	size    int64
	rotated int  // number of the latest rotated file
	stale   bool // another program changed the file, so the saved totals and the file no longer add up
	failing bool // the latest flush failed, which has been logged
}

// Open opens or creates the file and restores the totals.
func Open(o Options) (*File, error) {
	f := &File{opts: o, dropped: newDroppedCounter(o.Registry)}
	err := f.restore()
	if err == nil {
		err = f.reopen()
	}
	if err != nil {
		return nil, fmt.Errorf("open usage file: %w", err)
	}
	return f, nil
}

// Add queues a record for writing and adds it to the totals.
func (f *File) Add(r *usage.Record) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.Ledger.Add(r)
	before := len(f.pending)
	if f.pending = appendRecord(f.pending, r); len(f.pending) > maxPending {
		f.pending = f.pending[:before]
		f.dropped.Inc()
	}
}

// Run writes records until ctx is canceled. A write that fails is logged and tried again.
func (f *File) Run(ctx context.Context) {
	tick := time.NewTicker(flushInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		err := f.flush()
		switch {
		case err != nil && !f.failing:
			f.opts.Logger.Error("failed to write the usage file; up to 32 MiB of records wait in memory until it can be written", "error", err)
		case err == nil && f.failing:
			f.opts.Logger.Info("the usage file can be written again")
		}
		f.failing = err != nil
	}
}

// Close writes the remaining records and closes the file.
func (f *File) Close() error {
	if err := errors.Join(f.flush(), f.closeFile()); err != nil {
		return fmt.Errorf("close usage file: %w", err)
	}
	return nil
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
	if f.out == nil {
		if err := f.reopen(); err != nil {
			return err
		}
	}
	f.mu.Lock()
	lines := f.pending
	f.pending = nil
	if !f.failing { // or else lines is a backlog, and is likely to be put back
		f.pending = make([]byte, 0, len(lines)+len(lines)/8) // growing it would copy the records again and again
	}
	var totals *usage.Page
	if f.stale || f.size+int64(len(lines)) >= f.opts.MaxSize {
		totals = new(f.Ledger.All())
	}
	f.mu.Unlock()
	if err := f.write(lines); err != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.pending = append(lines, f.pending...)
		return err
	}
	if totals == nil {
		return nil
	}
	return f.rotate(*totals)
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
	return nil
}

// intact reports whether the open file is still at its path and has not been truncated.
func (f *File) intact() bool {
	open, errOpen := f.out.Stat()
	named, errNamed := os.Stat(f.opts.Path)
	return errOpen == nil && errNamed == nil && os.SameFile(open, named) && open.Size() >= f.size
}

// reopen opens the current file for appending.
func (f *File) reopen() error {
	out, err := os.OpenFile(f.opts.Path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o640)
	if err != nil {
		return err
	}
	// File systems without locks return other errors, which are ignored.
	if errors.Is(syscall.Flock(int(out.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		return errors.Join(fmt.Errorf("another agent is writing %s; give each agent its own file", f.opts.Path), out.Close())
	}
	if f.size, err = endLastLine(out); err != nil {
		return errors.Join(err, out.Close())
	}
	f.out = out
	return nil
}
