package clients

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestBusiestModelsAreNamed(t *testing.T) {
	now, client := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), netip.MustParseAddr("192.0.2.1")
	table := New(now)
	for i := range 1000 {
		table.Arrived(now, client, core.ModelName(fmt.Sprint("m", i)), 0)
	}
	for range 10 {
		table.Arrived(now, client, "busy", 0)
	}
	now = now.Add(HalfLife)
	table.Arrived(now, client, "busy", 0)
	page := table.Since(now, Cursor{})
	busy, sum := slices.Index(page.Models, "busy"), int64(0)
	if len(page.Models) != maxModels || busy < 0 || !slices.Contains(page.Models, "m1") {
		t.Fatalf("the page names %v", page.Models)
	}
	for _, n := range page.Blocks[0].Loads {
		sum += n
	}
	if got := page.Blocks[0].Loads[busy]; got != loadScale || sum != (1010/2+1)*loadScale {
		t.Errorf("the busy model has %d of %d", got, sum)
	}
}
