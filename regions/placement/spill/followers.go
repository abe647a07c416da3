package spill

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// rowSource returns the row of a model that has one of its own.
type rowSource func(core.ModelName) (core.SpillRow, bool)

// followers returns the adapters and idle models, which regions serve without an entry in their statuses.
func (s *Spiller) followers() *roster.Index {
	if s.opts.Followers == nil {
		return nil
	}
	return s.opts.Followers()
}

// nameOf returns the name under which other regions serve a request: its adapter's, or else its model's.
func nameOf(req *core.Request) core.ModelName { return cmp.Or(req.Adapter, req.Model) }

// entryIn returns what a region reports about a model, or nil.
func (s *Spiller) entryIn(id core.RegionID, m core.ModelName) *core.ModelStatus {
	r := s.opts.Snapshot().Region(id)
	if r == nil {
		return nil
	}
	return s.followers().Entry(id, r.Models, m)
}

// budgetOf returns the budget that requests for a model use in a region. An adapter uses that of its base model.
func (s *Spiller) budgetOf(region core.RegionID, m core.ModelName) target {
	if h, ok := s.followers().HolderIn(region, m); ok && h.Adapter {
		return target{region, h.Leader}
	}
	return target{region, m}
}

// deriveRow returns the row of an adapter or an idle model. It takes the rows of the models that the name follows, and keeps the
// targets that serve the name.
func (s *Spiller) deriveRow(name core.ModelName, rowOf rowSource) (core.SpillRow, bool) {
	holders := s.followers().Holders(name)
	out := core.SpillRow{Source: s.opts.Region, Model: name, Leave: core.Whole}
	var leaders []core.ModelName
	var targets []core.SpillTarget
	most := 1
	for _, h := range holders {
		row, ok := rowOf(h.Leader)
		if ok && h.Region == s.opts.Region {
			out.Leave, out.Rehome = row.Leave, row.Rehome
		}
		if !ok || slices.Contains(leaders, h.Leader) {
			continue
		}
		leaders, most = append(leaders, h.Leader), max(most, len(row.Targets))
		targets = append(targets, s.targetsAmong(&row, holders)...)
	}
	if len(leaders) > 1 {
		slices.SortStableFunc(targets, func(a, b core.SpillTarget) int { return cmp.Compare(s.rtt(a.Region), s.rtt(b.Region)) })
		most = len(targets)
	}
	most = min(most, len(targets))
	out.Targets, out.Further = targets[:most:most], targets[most:]
	return out, len(leaders) > 0
}

// targetsAmong returns the targets in a leader's row that serve a follower through that leader. holders lists the regions that
// serve the follower.
func (s *Spiller) targetsAmong(row *core.SpillRow, holders []roster.Holder) (out []core.SpillTarget) {
	for i, t := range slices.Concat(row.Targets, row.Further) {
		if !slices.ContainsFunc(holders, func(h roster.Holder) bool { return h.Region == t.Region && h.Leader == row.Model }) {
			continue
		}
		if i >= len(row.Targets) {
			peer := s.opts.Snapshot().Region(t.Region)
			if peer == nil || len(peer.Endpoints) == 0 {
				continue
			}
			t.Endpoint = peer.Endpoints[0]
		}
		out = append(out, t)
	}
	return out
}

// Derived returns the row of a name for which directors send none, because it follows other models.
func (s *Spiller) Derived(now time.Time, m core.ModelName) (core.SpillRow, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, own := s.receivedLocked(now, m); own {
		return core.SpillRow{}, false
	}
	return s.directedLocked(now, m)
}
