package totals

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// ledgerFile is the content of the file that [LedgerSuffix] names.
type ledgerFile struct {
	Format int `json:"format"`
	// Through is the number of the last rotated file whose records the rows include.
	Through int `json:"through"`
	usage.Page
}

const ledgerFormat = 1

// Recover loads the totals of a usage file, and adds the records that were written after they were saved. It also returns
// the number of the latest rotated file.
func Recover(file Series, now func() time.Time, log *slog.Logger) (s *Store, rotated int, err error) {
	r := recovery{Store: New(string(file)+DirSuffix, now), file: file, log: log}
	err = r.run()
	return r.Store, r.Rotated, err
}

// Checkpoint saves the store, which has counted all records of the rotated files up to the given number.
func (s *Store) Checkpoint(rotated int) error {
	if err := s.settle(); err != nil {
		return err
	}
	s.update(func() { s.Rotated = rotated })
	return s.Save()
}

// recovery fills a store that is not shared yet, and so needs no locks. Repeating it changes nothing, because each sheet
// knows the sequence number of its last record.
type recovery struct {
	*Store
	file Series
	log  *slog.Logger

	// The records of release 0.4.0 and earlier are numbered here. They belong to the run of their ledger, or after a
	// rollback to one that is named after the first of them.
	oldRun   string
	oldSeq   int64
	imported time.Time // those up to this time are in the sheets
}

func (r *recovery) run() error {
	if err := r.load(); err != nil {
		return err
	}
	numbers, err := r.file.Numbers()
	if err != nil {
		return err
	}
	r.imported = r.Imported
	isNew := r.Ledger == ""
	if isNew {
		if err := r.importLedger(); err != nil {
			return err
		}
	}
	before := r.Rotated
	numbers = slices.DeleteFunc(numbers, func(n int) bool { return n <= before })
	for _, n := range numbers {
		if err := r.replay(r.file.Rotated(n)); err != nil {
			return err
		}
		r.Rotated = n
	}
	if err := r.replay(string(r.file)); err != nil {
		return err
	}
	switch lacksFiles := r.Rotated-before > len(numbers); { // the index accounts for those of the runs that it knows
	case lacksFiles && isNew:
		r.History.Partial = true
	case lacksFiles && r.oldSeq > 0:
		r.learnLocked(r.Ledger, Run{Uncounted: span{r.imported, r.now()}})
	}
	return nil
}

// importLedger adds the totals of release 0.4.0 or earlier, or creates their file.
func (r *recovery) importLedger() error {
	path := string(r.file) + LedgerSuffix
	text, err := os.ReadFile(path)
	exists := !errors.Is(err, fs.ErrNotExist)
	if err != nil && exists {
		return err
	}
	var saved ledgerFile
	err = json.Unmarshal(text, &saved)
	if saved.Format > ledgerFormat {
		return fmt.Errorf("%s %w", path, ErrNewer)
	}
	run := Run{Seen: r.now(), Ending: Finished}
	if err == nil && saved.Format == ledgerFormat && validPage(&saved.Page) {
		run.Uncounted = droppedFrom(&saved.Page)
	} else {
		if exists {
			r.log.Warn("the saved usage totals are damaged; rebuilding them from the record files", "file", path)
			r.setAside(path)
			r.History.Partial = true
		}
		if len(r.runs) > 0 { // their sheets have the old records, under the ID that is lost
			r.imported, r.Imported = r.now(), r.now()
		}
		run.Rebuilt = true
		saved = r.createLedger(path)
	}
	r.Ledger, r.oldRun, r.Rotated = saved.Ledger, saved.Ledger, saved.Through
	r.learnLocked(r.Ledger, run)
	for _, row := range saved.Rows {
		r.oldSeq++
		r.count(r.oldRun, r.oldSeq, row, usage.Basis{})
	}
	return r.settle()
}

func validPage(page *usage.Page) bool {
	hasInvalidDay := func(r usage.Row) bool { return period(r.Day).isMonth() || !period(r.Day).valid() }
	return validID().MatchString(page.Ledger) && !slices.ContainsFunc(page.Rows, hasInvalidDay)
}

// droppedFrom returns the time of which a ledger may have dropped totals, because of their age or number.
func droppedFrom(page *usage.Page) span {
	last := ""
	for _, row := range page.Rows {
		last = max(last, row.Day)
	}
	lastDay, err := time.Parse(time.DateOnly, last)
	if err != nil {
		return span{}
	}
	dropped, _ := time.Parse(time.DateOnly, page.Dropped) // zero if there is none
	return span{To: later(dropped, lastDay.AddDate(0, 0, -keptDays)).Add(24*time.Hour - time.Second)}
}

// createLedger saves a new ID, by which directors recognize the agent after a rollback.
func (r *recovery) createLedger(path string) ledgerFile {
	saved := ledgerFile{Format: ledgerFormat, Page: usage.Page{Ledger: newID()}}
	if !r.readOnly {
		text, _ := json.Marshal(saved)         // has only strings and numbers
		_ = atomicfile.Save(path, text, 0o640) // the index has the ID too, and a failure to save that is reported
	}
	return saved
}

// replay adds the records of a file. A missing file has none.
func (r *recovery) replay(path string) error {
	in, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	var old span // of the records that only this file has counted
	lacksOld := false
	bad, first, err := usage.ReadRecords(in, func(rec *usage.Record) {
		switch {
		case validID().MatchString(rec.Run):
			r.oldRun = ""
			if run := r.runLocked(rec.Run); run.Seen.IsZero() { // records do not prove that none is missing between them
				run.Seen = rec.Time
			}
			r.countRecord(rec.Run, rec.Seq, rec)
		case rec.Time.After(r.imported):
			old = old.union(span{rec.Time, rec.Time})
			lacksOld = lacksOld || rec.Lost > 0
			r.importRecord(rec)
		}
	})
	if bad > 0 {
		r.log.Warn("ignored lines of the usage file that are not records", "file", path, "lines", bad, "first_line", first)
	}
	if bad > 0 || lacksOld {
		r.learnLocked(r.Ledger, Run{Uncounted: old})
	}
	return cmp.Or(errors.Join(err, in.Close()), r.settle())
}

func (r *recovery) importRecord(rec *usage.Record) {
	if r.oldRun == "" {
		hash := sha256.Sum256(fmt.Append(nil, r.Ledger, rec.ID, rec.Time.UnixNano()))
		r.oldRun, r.oldSeq = hex.EncodeToString(hash[:idLength]), 0
	}
	r.oldSeq++
	r.Imported = later(r.Imported, rec.Time)
	r.learnLocked(r.oldRun, Run{Seen: rec.Time, Ending: Finished})
	r.countRecord(r.oldRun, r.oldSeq, rec)
}

func (r *recovery) countRecord(run string, seq int64, rec *usage.Record) {
	if row, counts := rec.Row(); counts && period(row.Day).valid() {
		r.count(run, seq, row, rec.Pricing)
	}
}

// count adds a row, unless it has been counted.
func (r *recovery) count(run string, seq int64, row usage.Row, basis usage.Basis) {
	id := sheetID{run, period(row.Day)}
	if sh := r.find(run, id.period); sh != nil && seq <= sh.Through {
		return
	}
	if seq > r.counter.tableLocked(id).through {
		r.counter.addLocked(run, seq, row, basis)
	}
}
