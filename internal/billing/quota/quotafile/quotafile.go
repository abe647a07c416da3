// Package quotafile owns a daemon's daily and monthly [quota.Ledger]. It exports their metrics and saves their counts in
// one file, so that limits hold even if every member of the fleet restarts at once.
package quotafile

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

const (
	// saveEvery is the time between saves while the counts change.
	saveEvery = time.Second
	// bytesPerSave limits the time spent looking for changes: counts of n times this size are saved n times less often.
	bytesPerSave = 1 << 20
)

// Options configure a [Keeper]. All fields but Path are required.
type Options struct {
	// Name is the daemon's member name in the fleet.
	Name string
	// Path is the file that holds the counts. If it is empty, nothing is saved.
	Path     string
	Now      func() time.Time
	Logger   *slog.Logger
	Registry *prometheus.Registry
}

// Store holds the ledgers and saves them. Create it with [New].
type Store struct {
	// Ledger and Months are the daemon's daily and monthly ledgers.
	Ledger, Months *quota.Ledger

	opts    Options
	disk    userfile.Disk
	failed  prometheus.Counter
	file    written
	saved   [2]uint64 // the result of changes at the last save
	failing bool      // the last save failed
}

// New creates the ledgers and loads the saved counts.
func New(o Options) *Store {
	k := &Store{
		Ledger: quota.New(o.Name, rand.Uint64(), o.Now()), Months: quota.NewMonthly(o.Name, rand.Uint64(), o.Now()),
		opts: o, failed: newFailedSavesCounter(o.Registry),
	}
	registerMetrics(o.Registry, k.Ledger, k.Months)
	k.Load()
	k.saved = k.changes()
	return k
}

// Load merges the saved counts into the ledgers. An unusable file is logged and renamed rather than treated as an error,
// because peers can usually supply the counts. It must not be called while [Keeper.Run] runs.
func (k *Store) Load() {
	o := k.opts
	if o.Path == "" {
		return
	}
	s, err := userfile.OnDisk(&k.disk, func() (saved, error) { return load(o.Path) })
	switch {
	case err == nil:
		k.Ledger.Restore(o.Now(), s.entries)
		k.Months.Restore(o.Now(), s.entries)
		if s.ignored > 0 {
			o.Logger.Warn("the end of the saved daily and monthly counts is incomplete or damaged; using the counts before it", "file", o.Path, "ignored_bytes", s.ignored)
		}
	case errors.Is(err, fs.ErrNotExist):
	case errors.Is(err, userfile.ErrDisk):
		k.opts.Path = "" // the file may be another program's
		k.failed.Inc()
		diagnostics.Abandoned(o.Logger, "the daily and monthly counts", err)
		o.Logger.Warn("daily and monthly counts will not be saved until a restart, because their file could not be read", "file", o.Path, "error", err)
	case errors.Is(err, errForeign):
		k.opts.Path = ""
		diagnostics.Abandoned(o.Logger, "the daily and monthly counts", err)
		o.Logger.Warn("daily and monthly counts will not be saved, because their path is in use; move that file or configure another path", "file", o.Path, "error", err)
	default:
		err = errors.Join(err, k.disk.Do(func() error { return os.Rename(o.Path, o.Path+".refused") }))
		diagnostics.Set(o.Logger, o.Path, diagnostics.Problem{
			Kind: diagnostics.Output, Title: "Started without the saved daily and monthly counts",
			Remedy: "Unless other members had them, budgets have started from zero: restore the file from a backup. A restart clears this.",
		}, err)
		o.Logger.Warn("failed to read the saved daily and monthly counts; starting without them", "file", o.Path, "kept_as", o.Path+".refused", "error", err)
	}
}

func (k *Store) changes() [2]uint64 {
	return [...]uint64{k.Ledger.Stats().Changes, k.Months.Stats().Changes}
}

// Run saves the counts whenever they have changed, and once more when ctx is canceled. It
// creates no file until something has been counted. It always returns nil.
func (k *Store) Run(ctx context.Context) error {
	if k.opts.Path == "" {
		return nil
	}
	for wait := saveEvery; wakeup.Rest(ctx, wait); {
		k.save()
		wait = saveEvery * time.Duration(1+k.file.whole/bytesPerSave)
	}
	k.save()
	return nil
}

// save saves the counts if they have changed.
func (k *Store) save() {
	changes := k.changes()
	if changes == k.saved {
		return
	}
	err := k.write()
	if err == nil {
		k.saved = changes
	} else {
		k.failed.Inc()
	}
	if err != nil && !k.failing {
		k.opts.Logger.Warn("failed to save the daily and monthly counts; retrying", "file", k.opts.Path, "error", err)
	}
	k.failing = err != nil
	diagnostics.Wrote(k.opts.Logger, "the daily and monthly counts", err)
}

// write appends the changed counts to the file if it can, and otherwise writes all of them.
func (k *Store) write() (err error) {
	path, file := k.opts.Path, k.file
	since := func(changes [2]uint64) []quota.Entry {
		return append(k.Ledger.DailySince(k.opts.Now(), changes[0]), k.Months.DailySince(k.opts.Now(), changes[1])...)
	}
	if !file.isDueWhole() {
		changed := since(k.saved)
		if k.file, err = userfile.OnDisk(&k.disk, func() (written, error) { return file.add(path, changed) }); err == nil {
			return nil
		}
	}
	all := since([2]uint64{})
	if k.file, err = userfile.OnDisk(&k.disk, func() (written, error) { return writeWhole(path, all) }); err != nil {
		k.file = written{}
	}
	return err
}
