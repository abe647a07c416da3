package main

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestUsageMarksEstimatedCachedTokens(t *testing.T) {
	for estimated, want := range map[int64]string{0: "0,100,60,0,0,0.000000001", 40: "0,100,60,0,0,0.000000001,40"} {
		table := usageTable{Report: usage.Report{Rows: []usage.Row{{Input: 100, Cached: 60, EstimatedCached: estimated, Cost: 1}}}}
		cells := table.cells(terminalCell)
		if got := strings.Join(cells[1], ","); got != want || len(cells[0]) != len(cells[1]) {
			t.Errorf("got %s under %v, want %s", got, cells[0], want)
		}
	}
}
