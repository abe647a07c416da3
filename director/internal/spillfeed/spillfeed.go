// Package spillfeed decides which spillover rows a director sends to a region, so that an idle model costs little.
package spillfeed

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// settleTime is how long a row is still sent in every round after it has changed or its model has had load. That makes
	// up for lost packets, and covers the period over which an agent averages its own spillover.
	settleTime = 5 * director.SpillEvery
	// refreshRounds is the number of rounds in which the other rows are sent once, in turn. Three in a row can be lost
	// within [director.SpillLifetime].
	refreshRounds = 7
)

// Feed holds what one region has been sent.
type Feed struct {
	region core.RegionID
	agents []process
	rows   map[core.ModelName]*sentRow
}

// process identifies a run of an agent.
type process struct {
	agent core.AgentID
	epoch uint64
}

type sentRow struct {
	row    core.SpillRow // without the table's hash, which changes with other models
	active time.Time     // when it last changed or its model had load
	sent   time.Time
}

// New returns the feed of a region that has been sent nothing.
func New(region core.RegionID) *Feed {
	return &Feed{region: region, rows: map[core.ModelName]*sentRow{}}
}

// Due returns the rows to send in this round, given all of the region's. There is at least one if there are any, and an
// agent takes it as a confirmation of the others. A model that has left the table gets a row without a lifetime.
func (f *Feed) Due(now time.Time, rows []core.SpillRow, t *director.Table, s core.Snapshot) []core.SpillRow {
	if len(rows) == 0 {
		return nil // a director that is cut off leaves the agents to its peers
	}
	agents := agentsOf(s, f.region)
	restarted := slices.ContainsFunc(agents, func(p process) bool { return !slices.Contains(f.agents, p) })
	f.agents = agents
	for _, row := range slices.Concat(rows, f.withdrawals(rows)) {
		row.Table = 0
		last := f.rows[row.Model]
		if last == nil || restarted || hasLoad(t.Services[row.Model]) || !reflect.DeepEqual(last.row, row) {
			f.rows[row.Model] = &sentRow{row: row, active: now}
		}
	}
	maps.DeleteFunc(f.rows, func(_ core.ModelName, r *sentRow) bool { return r.row.Lifetime == 0 && r.settled(now) })
	return f.take(now, t.Hash)
}

func (r *sentRow) settled(now time.Time) bool { return now.Sub(r.active) >= settleTime }

// withdrawals returns a row without a lifetime for each model that was sent and is not among rows.
func (f *Feed) withdrawals(rows []core.SpillRow) (out []core.SpillRow) {
	for name := range f.rows {
		_, listed := slices.BinarySearchFunc(rows, name, func(r core.SpillRow, name core.ModelName) int { return cmp.Compare(r.Model, name) })
		if !listed {
			out = append(out, core.SpillRow{Source: f.region, Model: name})
		}
	}
	return out
}

// take returns the rows that have not settled, and this round's share of the others.
func (f *Feed) take(now time.Time, table uint64) []core.SpillRow {
	var due, settled []*sentRow
	for _, r := range f.rows {
		if r.settled(now) {
			settled = append(settled, r)
		} else {
			due = append(due, r)
		}
	}
	slices.SortFunc(settled, func(a, b *sentRow) int { return cmp.Or(a.sent.Compare(b.sent), cmp.Compare(a.row.Model, b.row.Model)) })
	due = append(due, settled[:(len(settled)+refreshRounds-1)/refreshRounds]...)
	out := make([]core.SpillRow, len(due))
	for i, r := range due {
		r.sent, out[i] = now, r.row
		out[i].Table = table
	}
	slices.SortFunc(out, func(a, b core.SpillRow) int { return cmp.Compare(a.Model, b.Model) })
	return out
}

// hasLoad reports whether any region has requests for a service, which may be nil.
func hasLoad(s *director.Service) bool {
	return s != nil && slices.ContainsFunc(s.Supply, func(have director.Supply) bool { return have.Now > 0 && have.Tier != director.Silent })
}

// agentsOf returns a region's live agents.
func agentsOf(s core.Snapshot, region core.RegionID) (agents []process) {
	live := s.Agents(region, s.Region(region).Heard)
	for _, r := range s.Reports {
		if slices.Contains(live, r.Status.Agent) {
			agents = append(agents, process{r.Status.Agent, r.Status.Epoch})
		}
	}
	return agents
}
