package geo

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// TestInsertedMatchesOverlay checks that inserted and overlay agree on disjoint spans.
func TestInsertedMatchesOverlay(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		tab, all := smallTable.Draw(rt, "table"), smallSpans.Draw(rt, "spans")
		slices.SortFunc(all, func(a, b span) int { return int(a.start) - int(b.start) })
		var spans []span
		for _, s := range all {
			if n := len(spans); n == 0 || spans[n-1].end <= s.start {
				spans = append(spans, s)
			}
		}
		if got, want := tab.inserted(spans), tab.overlay(slices.Clone(spans)); !slices.Equal(got.steps, want.steps) {
			rt.Fatalf("%x with %v is %x, want %x", tab.steps, spans, got.steps, want.steps)
		}
	})
}

func TestOverridesBeatRelocations(t *testing.T) {
	m, err := small(t).WithOverrides([]Override{{Prefix: prefix("11.64.0.0/16"), Country: "US"}, {Prefix: prefix("2b00::/12"), Cell: "lab", Location: osaka}})
	if err != nil {
		t.Fatal(err)
	}
	moved := m.WithMoves([]Move{
		{prefix("11.64.7.0/24"), "US@asia", osaka}, {prefix("11.65.0.0/24"), "US@asia", osaka}, {prefix("11.65.1.0/24"), "US@asia", osaka}, {prefix("11.65.2.0/24"), "US~eu", berlin},
		{prefix("11.65.3.0/24"), "FR@eu", berlin},
		{prefix("2a00:4::/48"), "DE@asia", osaka}, {prefix("2b00::/48"), "lab@asia", osaka},
	})
	checkPlaces(t, moved, []place{
		{"11.64.7.1", "US", "11.64.0.0/16"},
		{"11.65.0.1", "US@asia", "11.65.0.0/23"},
		{"11.65.2.1", "US~eu", "11.65.2.0/24"},
		{"11.65.3.1", "US", "11.65.3.0/24"},
		{"2a00:4::1", "DE@asia", "2a00:4::/48"},
		{"2a00:4:1::1", "DE", "2a00:4:1::/48"},
		{"2b00::1", "lab", "2b00::/20"},
	})
	i := slices.IndexFunc(moved.Cells(), func(c core.Cell) bool { return c.ID == "US@asia" })
	if c := moved.Cells()[i]; !c.Known || c.Location != osaka || c.Weight != 0 {
		t.Errorf("cell of moved networks = %+v", c)
	}
	addr := prefix("11.65.0.0/24").Addr()
	if got, want := moved.Source(addr), "measured RTTs, which are too low for US, where "+m.Source(addr)+" places it"; got != want {
		t.Errorf("it is there by %q, want %q", got, want)
	}
	if cell, declared := moved.Home(addr); cell != "US" || declared {
		t.Errorf("at home it is in %s, by the operator: %v", cell, declared)
	}
	if _, declared := moved.Home(prefix("11.64.7.0/24").Addr()); !declared {
		t.Error("the override is not reported as declared")
	}
	if moved.WithMoves(nil) != m {
		t.Error("without moves it is another map than before")
	}
}
