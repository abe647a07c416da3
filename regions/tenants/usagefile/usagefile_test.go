package usagefile

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var record = usage.Record{Time: time.Unix(1e9, 0), Key: "k", Model: "m", Pod: "p", Outcome: usage.Served}

func options(dir string) Options {
	return Options{Path: filepath.Join(dir, "usage.jsonl"), MaxSize: 1000, MaxFiles: 2, Logger: slog.New(slog.DiscardHandler), Registry: prometheus.NewRegistry()}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func rows(t *testing.T, f *File) []usage.Row {
	t.Helper()
	report, err := f.ledger.Report(usage.Query{Since: "1970-01-01", Until: "2999-12-31", By: []string{"day", "key", "model", "region"}})
	must(t, err)
	return report.Rows
}

func (f *File) totalsPath() string { return filepath.Join(f.opts.Path+totals.DirSuffix, "index.json") }

// open opens the file in dir and checks how many requests its totals have.
func open(t *testing.T, dir string, want int64) *File {
	t.Helper()
	f, err := Open(options(dir))
	must(t, err)
	t.Cleanup(func() { _ = f.closeFile() })
	var got int64
	for _, row := range rows(t, f) {
		got += row.Requests
	}
	if got != want {
		t.Fatalf("the totals have %d requests, want %d", got, want)
	}
	return f
}

// restart stops f as a crash would, and opens it again.
func restart(t *testing.T, f *File, want int64) *File {
	t.Helper()
	must(t, f.closeFile())
	again := open(t, filepath.Dir(f.opts.Path), want)
	if again.ledger.Ledger != f.ledger.Ledger {
		t.Error("the ledger's ID has changed")
	}
	return again
}

func write(t *testing.T, f *File, records int) {
	t.Helper()
	for range records {
		f.Add(&record)
		must(t, f.flush())
	}
}

func TestCrashLosesLessThanASecond(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := open(t, t.TempDir(), 0)
		ctx, stop := context.WithTimeout(t.Context(), 999*time.Millisecond)
		defer stop()
		f.Add(&record)
		f.Run(ctx)
		restart(t, f, 1)
	})
}

func TestTotalsOutliveRotatedFiles(t *testing.T) {
	dir := t.TempDir()
	f := open(t, dir, 0)
	var writers sync.WaitGroup
	writers.Go(func() {
		for range 200 {
			f.Add(&record)
		}
	})
	write(t, f, 14)
	writers.Wait()
	write(t, f, 1)
	if files, _ := filepath.Glob(filepath.Join(dir, "usage*.jsonl")); len(files) != 3 {
		t.Errorf("got files %q, want the current one and two rotated ones", files)
	}
	write(t, restart(t, f, 215), 1)
}

func TestCrashDuringRotation(t *testing.T) {
	f := open(t, t.TempDir(), 0)
	write(t, f, 2)
	must(t, os.Rename(f.opts.Path, f.rotatedPath(1)))
	f = restart(t, f, 2)
	write(t, f, 5)
	restart(t, f, 7)
}

func TestPartialLastRecordIsRemoved(t *testing.T) {
	for tail, wantBad := range map[string]int{`{"ti`: 0, `{"time":"2026-03-10T12:00:00Z","requ`: 0, "a note": 1} {
		f := open(t, t.TempDir(), 0)
		write(t, f, 1)
		_, err := f.out.WriteString(tail)
		must(t, err)
		write(t, restart(t, f, 1), 1)
		text, _ := os.ReadFile(f.opts.Path)
		records := 0
		if bad, _, _ := usage.ReadRecords(strings.NewReader(string(text)), func(*usage.Record) { records++ }); bad != wantBad || records != 2 {
			t.Errorf("after %q the file is\n%s", tail, text)
		}
	}
}

func TestFileChangedByAnotherProgram(t *testing.T) {
	for _, change := range []func(string) error{os.Remove, func(path string) error { return os.Truncate(path, 0) }} {
		f := open(t, t.TempDir(), 0)
		write(t, f, 2)
		must(t, change(f.opts.Path))
		write(t, f, 2)
		restart(t, f, 4)
	}
}

func TestRecordsWaitUntilTheFileCanBeWritten(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "volume")
	must(t, os.Mkdir(dir, 0o700))
	f := open(t, dir, 0)
	must(t, os.RemoveAll(dir))
	if f.Add(&record); f.flush() == nil {
		t.Fatal("writing to a missing directory succeeded")
	}
	must(t, os.Mkdir(dir, 0o700))
	must(t, f.flush())
	if text, _ := os.ReadFile(f.rotatedPath(1)); strings.Count(string(text), "\n") != 1 {
		t.Errorf("got %q, want the record", text)
	}
}

func TestOpenErrors(t *testing.T) {
	dir := t.TempDir()
	f := open(t, dir, 0)
	if _, err := Open(options(dir)); err == nil || !strings.Contains(err.Error(), "another agent") {
		t.Errorf("got %v for a file that is in use", err)
	}
	must(t, f.Close())
	must(t, os.WriteFile(f.totalsPath(), []byte(`{"format":2}`), 0o600))
	if _, err := Open(options(dir)); err == nil || !strings.Contains(err.Error(), "move it away") {
		t.Errorf("got %v for totals in an unknown format", err)
	}
}

func TestDamagedTotalsAreSetAside(t *testing.T) {
	dir := t.TempDir()
	f := open(t, dir, 0)
	write(t, f, 2)
	must(t, f.Close())
	const zeros = "\x00\x00\x00"
	must(t, os.WriteFile(f.totalsPath(), []byte(zeros), 0o600))
	restart(t, open(t, dir, 2), 2)
	if kept, err := os.ReadFile(f.totalsPath() + ".damaged-1"); string(kept) != zeros {
		t.Errorf("kept %q, %v; want the damaged file", kept, err)
	}
}

func TestOpenOutlastsAnUnreadableDisk(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "volume")
	must(t, os.Mkdir(dir, 0o700))
	before := open(t, dir, 0)
	write(t, before, 2)
	must(t, before.Close())
	must(t, os.Rename(dir, dir+".away"))

	f, err := Open(options(dir))
	must(t, err)
	f.Add(&record)
	if _, err := f.Totals(); err == nil || testutil.ToFloat64(f.failed) != 1 {
		t.Errorf("got %v and %v failed writes, want no totals and 1", err, testutil.ToFloat64(f.failed))
	}
	must(t, os.Rename(dir+".away", dir))
	must(t, f.flush())
	if all := rows(t, f); f.ledger.Ledger != before.ledger.Ledger || all[0].Requests != 3 {
		t.Errorf("got %+v, want the earlier ledger with 3 requests", all)
	}
	restart(t, f, 3)
}

func TestHungDiskBlocksNeitherAddNorClose(t *testing.T) {
	f, err := Open(options(t.TempDir()))
	must(t, err)
	rhumbtest.HangWrites(t, &f.disk, f.totalsPath()+".new")
	for range 10 { // enough for a rotation, which saves the totals
		f.Add(&record)
	}
	if err := f.Close(); !errors.Is(err, userfile.ErrDisk) {
		t.Errorf("Close returned %v, want an error about the disk", err)
	}
	long := record
	long.Reason = strings.Repeat("x", maxPending)
	f.Add(&long)
	if dropped := testutil.ToFloat64(f.dropped); dropped != 1 {
		t.Errorf("%v records were dropped, want 1", dropped)
	}
}

func TestLostRecordsAreReported(t *testing.T) {
	f := open(t, t.TempDir(), 0)
	f.opts.MaxSize = 1 << 30
	huge := record
	huge.Key = strings.Repeat("k", maxPending)
	for _, r := range []*usage.Record{&huge, &record, &record} {
		f.Add(r)
	}
	if err := f.Close(); err == nil || !strings.Contains(err.Error(), "1 request records were lost") {
		t.Errorf("Close returned %v", err)
	}
	text, err := os.ReadFile(f.opts.Path)
	if must(t, err); strings.Count(string(text), `"lost":1`) != 1 {
		t.Errorf("the file has %s, want one record that mentions the loss", text)
	}
}
