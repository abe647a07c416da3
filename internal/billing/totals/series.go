package totals

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// The suffixes that name the totals of a usage file.
const (
	// LedgerSuffix names the file of release 0.4.0 and earlier. It is only read, or created to hold the ledger's ID.
	LedgerSuffix = ".totals"
	DirSuffix    = ".totals.d"
)

// DirectorSuffix turns the path of a director's state file into that of its totals.
const DirectorSuffix = ".usage"

// Series is the path of a usage file. It also stands for its rotated files and its totals.
type Series string

// Rotated returns the path of the rotated file with the given number.
func (s Series) Rotated(number int) string {
	ext := filepath.Ext(string(s))
	return fmt.Sprintf("%s-%08d%s", strings.TrimSuffix(string(s), ext), number, ext)
}

// SeriesOf returns the series of a file, and its number if it is a rotated one, or else 0.
func SeriesOf(path string) (Series, int) {
	ext := filepath.Ext(path)
	stem := strings.TrimSuffix(path, ext)
	if dash := strings.LastIndexByte(stem, '-'); dash >= 0 {
		s := Series(stem[:dash] + ext)
		if number, _ := strconv.Atoi(stem[dash+1:]); number > 0 && s.Rotated(number) == path {
			return s, number
		}
	}
	return Series(path), 0
}

// Numbers returns the numbers of the rotated files that exist, in ascending order.
func (s Series) Numbers() (numbers []int, err error) {
	entries, err := os.ReadDir(filepath.Dir(string(s)))
	for _, e := range entries {
		if of, number := SeriesOf(e.Name()); number > 0 && string(of) == filepath.Base(string(s)) {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	return numbers, err
}

// Totals returns the path to give to [Inspect], or "" if no totals have been saved beside the file.
func (s Series) Totals() string {
	for _, suffix := range []string{DirSuffix, LedgerSuffix} {
		if path := string(s) + suffix; IsStore(path) {
			return path
		}
	}
	return ""
}

// isWritten reports whether an agent holds the lock of the file.
func (s Series) isWritten() bool {
	f, err := os.Open(string(s))
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	return errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}
