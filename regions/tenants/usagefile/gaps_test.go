package usagefile

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestHandoverWarnsOnlyOfLostRecords(t *testing.T) {
	s := &Shared{Options: options(t.TempDir())}
	takeTurn := func(wantRequests int64, wantWarnings int) {
		t.Helper()
		s.Add(&record)
		must(t, s.Acquire())
		got, err := s.File().ledger.Report(usage.Query{Since: "1970-01-01", Until: "2999-12-31"})
		if err != nil || got.Rows[0].Requests != wantRequests || len(got.Warnings) != wantWarnings {
			t.Errorf("got %+v and %v, want %d requests and %d warnings", got, err, wantRequests, wantWarnings)
		}
		must(t, s.Release())
	}
	takeTurn(1, 0)
	takeTurn(2, 0)
	s.held = make([]usage.Record, maxHeld)
	s.Add(&record)
	s.held = nil
	takeTurn(3, 1)
}
