package core_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// A region is removed, with the statuses of all its earlier agents, only if its last agent had a lasting drain and is silent for a day.
func TestOnlySilentRegionsWithALastingDrainAreRemoved(t *testing.T) {
	random, now := rand.New(rand.NewPCG(1, 1)), time.Unix(1e9, 0)
	for range 200 {
		var reports []core.Report
		stays := map[core.RegionID]bool{}
		for _, id := range []core.RegionID{"a", "b", "c"} {
			silence := time.Duration(random.IntN(48)) * time.Hour
			for i, agent := range []core.AgentID{"last", "earlier"} {
				s := &core.Status{Region: id, Agent: agent, Draining: random.IntN(3) > 0, Stopping: random.IntN(2) > 0}
				s.LastingDrain = s.Draining && random.IntN(2) > 0
				reports = append(reports, core.Report{Status: s, Heard: now.Add(-silence - time.Duration(i)*time.Hour)})
				if i == 0 {
					stays[id] = !s.LastingDrain || silence <= 24*time.Hour
				}
			}
		}
		all := core.NewSnapshot(reports)
		left, want := all.WithoutRemoved(now), 0
		for id, isKept := range stays {
			if (left.Region(id) != nil) != isKept || all.Region(id) == nil {
				t.Fatalf("%+v: kept is not %v", all.Region(id), isKept)
			}
			if isKept {
				want += 2
			}
		}
		if len(left.Reports) != want {
			t.Fatalf("%d reports are left, want %d", len(left.Reports), want)
		}
	}
}
