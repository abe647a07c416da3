package usagefile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/billing/totals"
)

func (f *File) series() totals.Series { return totals.Series(f.opts.Path) }

// rotatedPath returns the path of the rotated file with the given number.
func (f *File) rotatedPath(number int) string { return f.series().Rotated(number) }

// rotate renames the current file, saves the totals and deletes old files. After a crash between these steps, restore
// reads the renamed file again.
func (f *File) rotate() error {
	empty := f.size == 0
	if err := f.closeFile(); err != nil {
		return err
	}
	if !empty {
		if err := os.Rename(f.opts.Path, f.rotatedPath(f.rotated+1)); err != nil {
			return err
		}
		f.rotated++
	}
	f.stale = false
	if err := errors.Join(f.reopen(), f.ledger.Checkpoint(f.rotated)); err != nil {
		return err
	}
	numbers, err := f.series().Numbers()
	for ; f.opts.MaxFiles > 0 && len(numbers) > f.opts.MaxFiles; numbers = numbers[1:] {
		err = errors.Join(err, os.Remove(f.rotatedPath(numbers[0])))
	}
	return err
}

// restore recovers the totals and begins a run.
func (f *File) restore() error {
	if info, err := os.Stat(f.opts.Path); err == nil && !info.Mode().IsRegular() {
		return misconfigured{fmt.Errorf("%s is not a regular file", f.opts.Path)}
	}
	// The lock of the file also guards the totals. Those on a read-only disk are still worth reading.
	if err := f.reopen(); errors.As(err, new(misconfigured)) {
		return err
	}
	store, rotated, err := totals.Recover(f.series(), f.opts.Now, f.opts.Logger)
	if errors.Is(err, totals.ErrNewer) {
		err = misconfigured{err}
	}
	if err != nil {
		return errors.Join(err, f.closeFile())
	}
	f.rotated = rotated
	store.Begin(f.opts.Agent)
	f.setTotals(store)
	return store.Save()
}

// recordStart is how every record begins.
const recordStart = `{"time":"`

// endLastLine prepares a file for appending and returns its size. A crash can leave part of a record
// at the end, which would make strict readers reject the file, so it is removed. Any other last line
// without a line break gets one.
func endLastLine(file *os.File) (size int64, err error) {
	info, err := file.Stat()
	if err != nil {
		return 0, err
	}
	size = info.Size()
	tail := make([]byte, min(size, 64<<10))
	if _, err := file.ReadAt(tail, size-int64(len(tail))); err != nil {
		return 0, err
	}
	last := tail[bytes.LastIndexByte(tail, '\n')+1:]
	switch {
	case len(last) == 0:
		return size, nil
	case strings.HasPrefix(recordStart, string(last[:min(len(last), len(recordStart))])) && !json.Valid(last):
		size -= int64(len(last))
		return size, file.Truncate(size)
	default:
		_, err = file.WriteString("\n")
		return size + 1, err
	}
}
