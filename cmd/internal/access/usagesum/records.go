package usagesum

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"hash/maphash"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/changefile"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// reader sums the records of files.
type reader struct {
	q          usage.Query
	files      []file
	opened     []os.FileInfo
	warnings   []string
	hasRecords bool         // of any day
	terms      budget.Terms // of the totals beside the files
	bill       *budget.Bill

	runs   map[string]*sequence
	series map[totals.Series]rotation
	// hashes maps the hash of each record without a run to the number of the first file that had it.
	hashes map[uint64]int
	seed   maphash.Seed
}

func newReader(q usage.Query) *reader {
	return &reader{q: q, runs: map[string]*sequence{}, series: map[totals.Series]rotation{}, hashes: map[uint64]int{}, seed: maphash.MakeSeed()}
}

func (r *reader) warn(format string, args ...any) {
	r.warnings = append(r.warnings, fmt.Sprintf(format, args...))
}

// overlaps reports whether the query has a day between two times.
func (r *reader) overlaps(from, to time.Time) bool {
	return from.UTC().Format(time.DateOnly) <= r.q.Until && r.q.Since <= to.UTC().Format(time.DateOnly)
}

func (r *reader) sum(now func() time.Time, gateways []changefile.File) (usage.Report, error) {
	for _, f := range r.files {
		series, _ := seriesOf(f.path)
		r.seriesAt(series)
	}
	stores, expected := r.readTotals(now) // first, because a running agent goes on writing
	terms, warnings := withGatewayTerms(r.terms, stores, gateways)
	r.warnings = append(r.warnings, warnings...)
	r.bill = budget.NewBill(terms)
	var failed error
	report := r.q.Sum(func(yield func(usage.Row) bool) {
		for _, f := range r.files {
			failed = errors.Join(failed, r.read(f, func(row usage.Row) { yield(row) })) // Sum never stops early
		}
	})
	if weight(report) < expected {
		r.warn("the files lack usage that their totals have; run rhumb usage %s", strings.Join(stores, " "))
	}
	if !r.hasRecords && len(stores) == 0 {
		r.warn("the files have no records, and no totals beside them show that there was no usage")
	}
	r.checkSequences()
	r.checkRotations(now())
	report.Warnings = totals.Abridge(r.warnings)
	r.bill.Annotate(&report)
	return report, failed
}

// read calls found for what the new records of a file add to the totals.
func (r *reader) read(f file, found func(usage.Row)) error {
	raw, err := os.Open(f.path)
	if err != nil {
		return err
	}
	defer func() { _ = raw.Close() }()
	info, err := raw.Stat()
	if err != nil || slices.ContainsFunc(r.opened, func(other os.FileInfo) bool { return os.SameFile(info, other) }) {
		return err
	}
	r.opened = append(r.opened, info)
	in, err := uncompress(bufio.NewReader(raw))
	if err != nil {
		return fmt.Errorf("%s: %w", f.path, err)
	}
	head, _ := in.Peek(in.Size()) // ReadRecords meets the same error
	head = bytes.Clone(head)
	var times interval
	lost := 0
	bad, first, err := usage.ReadRecords(in, func(rec *usage.Record) {
		r.hasRecords = true
		times.include(rec.Time)
		if !r.isNew(f.path, rec) {
			return
		}
		if rec.Lost > 0 && r.overlaps(time.Time{}, rec.Time) {
			lost += rec.Lost
		}
		if row, counts := rec.Row(); counts && r.overlaps(rec.Time, rec.Time) && r.q.Selects(&row) {
			row.Cost = r.bill.Add(&row, &usage.Lot{Basis: rec.Pricing, First: row.Day, Last: row.Day}).Cost
			found(row)
		}
	})
	if err != nil {
		return fmt.Errorf("%s is cut off or damaged: %w", f.path, err)
	}
	if bad > 0 && times.to.IsZero() {
		// A state directory has other JSON Lines files.
		if !f.named && bytes.HasPrefix(head, []byte("{")) && !strings.Contains(filepath.Base(f.path), "usage") {
			return nil
		}
		return fmt.Errorf("%s has no request records; %s", f.path, diagnose(head))
	}
	if lost > 0 {
		r.warn("%s lacks %d records, which its agent lost while the file could not be written", f.path, lost)
	}
	if bad > 0 {
		r.warn("%s:%d is not a request record; lines ignored in this file: %d", f.path, first, bad)
	}
	series, number := seriesOf(f.path)
	r.seriesAt(series)[number] = times
	return nil
}

// uncompress returns a reader of the text in a file that may be compressed with gzip.
func uncompress(in *bufio.Reader) (*bufio.Reader, error) {
	if magic, _ := in.Peek(2); string(magic) != "\x1f\x8b" {
		return in, nil
	}
	plain, err := gzip.NewReader(in)
	if err != nil {
		return nil, err
	}
	return bufio.NewReader(plain), nil
}

// isNew notes a record, and reports whether it has not been read before.
func (r *reader) isNew(path string, rec *usage.Record) bool {
	if rec.Run != "" && rec.Seq > 0 {
		if r.runs[rec.Run] == nil {
			r.runs[rec.Run] = new(sequence)
		}
		return r.runs[rec.Run].add(path, rec)
	}
	if !r.overlaps(rec.Time, rec.Time) { // it is not counted, and so needs no memory
		return true
	}
	rec.Time = rec.Time.UTC()
	hash := maphash.Comparable(r.seed, *rec)
	firstFile, isKnown := r.hashes[hash]
	if !isKnown {
		r.hashes[hash] = len(r.opened)
		return true
	}
	return rec.ID == "" && firstFile == len(r.opened) // without IDs, equal lines can be different requests
}
