package usagesum

import (
	"cmp"
	"maps"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// Missing records show in three ways: in the numbers of the records, in those of the rotated files, and in the totals
// beside the files.

// interval holds the earliest and latest time of some records. It is zero if there are none.
type interval struct{ from, to time.Time }

func (v *interval) include(t time.Time) {
	if v.from.IsZero() || t.Before(v.from) {
		v.from = t
	}
	if t.After(v.to) {
		v.to = t
	}
}

// sequence holds the numbers of the records that have been read of one run, in ascending order.
type sequence []stretch

// stretch describes consecutive records.
type stretch struct {
	first, last int64
	path        string // has the first
	interval
}

// add notes a record, and reports whether its number is new.
func (s *sequence) add(path string, rec *usage.Record) bool {
	all := *s
	i := sort.Search(len(all), func(i int) bool { return all[i].last >= rec.Seq })
	switch {
	case i < len(all) && all[i].first <= rec.Seq:
		return false
	case i > 0 && all[i-1].last == rec.Seq-1:
		all[i-1].last = rec.Seq
		all[i-1].include(rec.Time)
	case i < len(all) && all[i].first-1 == rec.Seq:
		all[i].first, all[i].path = rec.Seq, path
		all[i].include(rec.Time)
	default:
		*s = slices.Insert(all, i, stretch{rec.Seq, rec.Seq, path, interval{rec.Time, rec.Time}})
	}
	return true
}

func (r *reader) checkSequences() {
	for _, s := range r.runs {
		var previous stretch
		for _, next := range *s {
			if missing := next.first - previous.last - 1; missing > 0 && r.overlaps(previous.to, next.from) {
				r.warn("%d records are missing before that of %s in %s", missing, next.from.UTC().Format(time.RFC3339), next.path)
			}
			previous = next
		}
	}
}

// rotation holds the times in the files of a series, by their numbers. The current file has the number 0.
type rotation map[int]interval

func seriesOf(path string) (totals.Series, int) {
	return totals.SeriesOf(strings.TrimSuffix(path, ".gz"))
}

func (r *reader) seriesAt(s totals.Series) rotation {
	if r.series[s] == nil {
		r.series[s] = rotation{}
	}
	return r.series[s]
}

// joinArchives treats a series without a current file as part of another one of the same name, if only one has that.
func (r *reader) joinArchives() {
	byName := map[string][]totals.Series{}
	for _, s := range slices.Sorted(maps.Keys(r.series)) {
		name := filepath.Base(string(s))
		byName[name] = append(byName[name], s)
	}
	for _, all := range byName {
		current := slices.DeleteFunc(slices.Clone(all), func(s totals.Series) bool {
			_, has := r.series[s][0]
			return !has
		})
		if len(current) > 1 {
			continue
		}
		whole := slices.Concat(current, all)[0]
		for _, s := range all {
			if s != whole {
				maps.Copy(r.series[whole], r.series[s])
				delete(r.series, s)
			}
		}
	}
}

func (r *reader) checkRotations(now time.Time) {
	r.joinArchives()
	for s, files := range r.series {
		previous, until := 0, time.Time{}
		for _, number := range slices.Sorted(maps.Keys(files)) {
			if number == 0 {
				continue
			}
			if missing := number - previous - 1; missing > 0 && r.overlaps(until, cmp.Or(files[number].from, now)) {
				r.warn("rotated files are missing before %s: %d", s.Rotated(number), missing)
			}
			previous, until = number, files[number].to
		}
		if _, hasCurrent := files[0]; previous > 0 && !hasCurrent && r.overlaps(until, now) {
			r.warn("the files after %s are missing, which ends at %s", s.Rotated(previous), until.UTC().Format(time.RFC3339))
		}
	}
}

// readTotals returns the totals that lie beside the files and their weight for the query. It passes on their warnings.
func (r *reader) readTotals(now func() time.Time) (stores []string, expected int64) {
	for _, s := range slices.Sorted(maps.Keys(r.series)) {
		if path := s.Totals(); path != "" {
			stores = append(stores, path)
		}
	}
	if len(stores) == 0 {
		return nil, 0
	}
	store, err := totals.Inspect(now, stores...)
	if err != nil {
		r.warn("cannot check the files against their totals: %v", err)
		return nil, 0
	}
	q := r.q
	q.By = nil
	r.terms = store.Terms()
	if store.CheckWindow(q) != nil { // only the records still have those days
		return stores, 0
	}
	gaps := store.Scan(q, nil, func(row *usage.Row, _ *usage.Lot) { expected += totals.Weight(*row) })
	r.warnings = append(r.warnings, gaps...)
	return stores, expected
}

func weight(report usage.Report) (sum int64) {
	for _, row := range report.Rows {
		sum += totals.Weight(row)
	}
	return sum
}
