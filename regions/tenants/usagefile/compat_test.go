package usagefile

import (
	"flag"
	"os"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

var fixtureDir = flag.String("write-fixtures", "", "write the fixtures to this folder (used by cmd/internal/compat/regenerate)")

// releasedRecord has a distinct value in every field of the first release that wrote records.
var releasedRecord = usage.Record{
	Time: time.Date(2024, time.January, 1, 12, 0, 0, 0, time.UTC), ID: "id", Key: "key", Client: "192.0.2.1", Route: "chat",
	Model: "llama", RequestedModel: "alias", Region: "eu", SpilledTo: "us", Pod: "pod",
	Status: 200, GRPCStatus: "OK", Outcome: usage.Interrupted, Reason: "reason",
	Took: usage.Duration(3 * time.Second), Queue: usage.Duration(time.Second), TTFT: usage.Duration(1500 * time.Microsecond),
	Tokens:  usage.Tokens{Input: 100, Cached: 20, Output: 7, Estimated: true},
	Retries: 1, Resumes: 2, TraceID: "trace", Skipped: 3,
}

// releasedSpill is a record of a request that another region has counted.
var releasedSpill = usage.Record{Time: releasedRecord.Time, Outcome: usage.Served, SpilledFrom: "ap"}

// TestWriteFixtures leaves one request only in the saved totals, and two records only in the current file.
func TestWriteFixtures(t *testing.T) {
	if *fixtureDir == "" {
		t.Skip("run by cmd/internal/compat/regenerate")
	}
	f := open(t, *fixtureDir, 0)
	f.Add(&releasedRecord)
	f.stale = true // forces a rotation
	must(t, f.flush())
	must(t, os.Remove(f.rotatedPath(1)))
	f.Add(&releasedRecord)
	f.Add(&releasedSpill)
	must(t, f.Close())
}
