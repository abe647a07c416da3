package totals

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// IsStore reports whether path is the directory of an agent's or director's totals, or the file that stands for one.
func IsStore(path string) bool {
	if strings.HasSuffix(path, DirSuffix) { // it may have lost its index
		entries, err := os.ReadDir(path)
		isSaved := func(e os.DirEntry) bool { return e.Name() == indexName || filepath.Ext(e.Name()) == ".gz" }
		return os.IsPermission(err) || slices.ContainsFunc(entries, isSaved)
	}
	if !strings.HasSuffix(path, LedgerSuffix) {
		path = filepath.Join(path, indexName)
	}
	_, err := os.Stat(path)
	return err == nil
}

// Inspect returns the sum of one or more saved stores, without changing any file. Runs that several have count once.
func Inspect(now func() time.Time, paths ...string) (*Store, error) {
	sum, err := inspect(paths[0], now)
	if err != nil {
		return nil, err
	}
	for _, path := range paths[1:] {
		s, err := inspect(path, now)
		if err != nil {
			return nil, err
		}
		histories := []history{sum.History, s.History}
		if err := sum.Copy(Source{Get: s.Get}, new(Cursor)); err != nil {
			return nil, err
		}
		for _, h := range histories { // the stores may be of different agents, so neither closes the other's gap
			if h.Partial {
				sum.History = history{later(sum.History.Since, h.Since), true}
			}
		}
		sum.Prices = sum.Prices.Union(s.Prices)
		sum.Restored = append(sum.Restored, s.Restored...)
		sum.Ledger = "" // name the agents that were seen and are not among the stores
	}
	return sum, nil
}

func inspect(path string, now func() time.Time) (*Store, error) {
	file := Series(strings.TrimSuffix(strings.TrimSuffix(path, DirSuffix), LedgerSuffix))
	s := New(path, now)
	s.readOnly = true
	if isDirectors := string(file) == path; isDirectors {
		return s, s.load()
	}
	s.dir = string(file) + DirSuffix
	r := recovery{Store: s, file: file, log: slog.New(slog.DiscardHandler)}
	err := r.run()
	if file.isWritten() { // the file is up to date
		s.Conclude(func(string, *Run) Ending { return Finished })
	}
	return s, err
}
