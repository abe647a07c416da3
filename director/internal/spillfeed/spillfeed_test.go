package spillfeed

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// rig is the feed of the region eu, which has one agent.
type rig struct {
	feed   *Feed
	now    time.Time
	rows   []core.SpillRow
	table  *director.Table
	status core.Status
}

// settled returns a rig whose rows have been sent for long enough.
func settled(models int) *rig {
	r := &rig{
		feed: New("eu"), now: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC),
		table:  &director.Table{Regions: []director.Place{{ID: "eu"}}, Services: map[core.ModelName]*director.Service{}},
		status: core.Status{Agent: "eu/a", Region: "eu", Epoch: 1},
	}
	for i := range models {
		name := core.ModelName(fmt.Sprintf("m%03d", i))
		r.rows = append(r.rows, core.SpillRow{Source: "eu", Model: name, Lifetime: director.SpillLifetime})
		r.table.Services[name] = &director.Service{Supply: []director.Supply{{Tier: director.Absent}}}
	}
	r.count(5)
	return r
}

func (r *rig) round() []core.SpillRow {
	r.now = r.now.Add(director.SpillEvery)
	r.table.Hash++
	for i := range r.rows {
		r.rows[i].Table = r.table.Hash
	}
	return r.feed.Due(r.now, r.rows, r.table, core.NewSnapshot([]core.Report{{Status: &r.status, Heard: r.now}}))
}

// count returns how often each row is sent in the next rounds.
func (r *rig) count(rounds int) map[core.ModelName]int {
	out := map[core.ModelName]int{}
	for range rounds {
		for _, row := range r.round() {
			out[row.Model]++
		}
	}
	return out
}

func TestUnchangedRowsAreSentInTurn(t *testing.T) {
	r := settled(10 * refreshRounds)
	sent := r.count(refreshRounds)
	for _, row := range r.rows {
		if sent[row.Model] != 1 {
			t.Errorf("%s was sent %d times, want once", row.Model, sent[row.Model])
		}
	}
	if got := settled(1).count(10)["m000"]; got != 10 {
		t.Errorf("a single row confirms the plan in %d of 10 rounds", got)
	}
}

func TestRowsThatMatterAreSentInEveryRound(t *testing.T) {
	for what, c := range map[string]struct {
		change func(*rig)
		rounds int
	}{
		"changed":   {func(r *rig) { r.rows[50].Leave = core.Whole }, 5},
		"loaded":    {func(r *rig) { r.table.Services["m050"].Supply[0] = director.Supply{Now: 1000} }, 60},
		"restarted": {func(r *rig) { r.status.Epoch++ }, 5},
	} {
		r := settled(70)
		c.change(r)
		if got := r.count(c.rounds)["m050"]; got != c.rounds {
			t.Errorf("%s: sent in %d of %d rounds", what, got, c.rounds)
		}
	}
}

func TestVanishedModelIsWithdrawn(t *testing.T) {
	r := settled(2)
	r.rows = r.rows[:1]
	if !slices.ContainsFunc(r.round(), func(row core.SpillRow) bool { return row.Model == "m001" && row.Lifetime == 0 }) {
		t.Error("the row is not withdrawn")
	}
	if r.count(4); r.count(60)["m001"] > 0 {
		t.Error("the withdrawal is repeated for ever")
	}
	if r.rows = nil; len(r.round()) > 0 {
		t.Error("a director without rows sends some")
	}
}
