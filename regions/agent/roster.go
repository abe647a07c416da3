package agent

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/guard"
)

const (
	// earlierReleaseFor is how long after the last message from a member of an earlier release the status keeps the form
	// that it needs. It spans several of the exchanges that bring other regions' statuses.
	earlierReleaseFor = 2 * time.Minute

	// Release 0.4.0 discovered this many names. Its directors make a plan for each, so they are given no more.
	earlierReleaseModels   = 64
	earlierReleaseAdapters = 128
)

// publishStatus gossips a status, whose entries are those of all models and routes. Adapters and most idle models go
// into its roster.
func (a *Agent) publishStatus(now time.Time, folder *roster.Folder, s regions.Status, adapters *adapterStatuses) {
	current := a.catalog.Load()
	names := roster.Names{Models: s.Models, Withdrawn: current.withdrawn, Listing: current.listing}
	names.Adapters, names.LeadingAdapters = adapters.followers()
	if a.hasEarlierRelease(now) {
		names.ForEarlierReleases = slices.Concat(
			firstDiscovered(s.Models, current.Discovered, earlierReleaseModels),
			firstDiscovered(adapters.besides(s.Models), current.Discovered, earlierReleaseAdapters),
		)
	}
	folded := folder.Fold(now, names)
	s.Models, s.ReadsRosters = folded.Entries, true
	var err error
	if folded.Roster != nil {
		s.Roster, err = folded.Roster.ID, a.gossip.PublishRoster(folded.Roster.Encoded)
	}
	if err = errors.Join(err, a.gossip.PublishStatus(s)); err != nil {
		a.log.Error("failed to publish status", "error", err)
	}
	var leftOut error
	if len(folded.LeftOut) > 0 {
		cause := cmp.Or(folded.Err, errors.New("too many base models have adapters"))
		leftOut = fmt.Errorf("only this region's own clients reach %s: %w", roster.Summary(folded.LeftOut), cause)
	}
	diagnostics.Set(a.log, "published names", diagnostics.Problem{
		Kind: diagnostics.Other, Title: "The fleet does not learn of some models", Remedy: "Unload or rename models, or split the region.",
	}, leftOut)
	diagnostics.Set(a.log, "published listing", diagnostics.Problem{
		Kind: diagnostics.Other, Title: "Other regions learn only the names of this region's models", Remedy: "Unload or rename models, or split the region.",
	}, folded.ListingErr)
}

// firstDiscovered returns the entries without the discovered names beyond the first most.
func firstDiscovered(entries []regions.ModelStatus, discovered map[regions.ModelName]bool, most int) (out []regions.ModelStatus) {
	for i := range entries {
		m := &entries[i]
		if discovered[m.Name] {
			if most--; most < 0 {
				continue
			}
		}
		out = append(out, *m)
	}
	return out
}

// hasEarlierRelease reports whether the fleet has a member that cannot read rosters.
func (a *Agent) hasEarlierRelease(now time.Time) bool {
	if heard := a.earlierDirector.Load(); heard != nil && now.Sub(*heard) < earlierReleaseFor {
		return true
	}
	return slices.ContainsFunc(a.gossip.Snapshot().Reports, func(r regions.Report) bool {
		return !r.Status.ReadsRosters && r.Age(now) < earlierReleaseFor
	})
}

// handleSpillRow applies a director's spillover plan for one model.
func (a *Agent) handleSpillRow(heard time.Time, row *regions.SpillRow) {
	if !row.ReadsRosters && a.earlierDirector.Swap(&heard) == nil {
		a.requestPublish()
	}
	a.spill.Heard(heard, *row)
	a.records.outages.Heard()
	if row.Source == a.opts.Region {
		a.moveConnections(row)
	}
}

// moveFollowerConnections applies the plan to the connections that use a name without a row of its own.
func (a *Agent) moveFollowerConnections(now time.Time) {
	for _, name := range a.guard.Models() {
		if row, ok := a.spill.Derived(now, name); ok {
			a.moveConnections(&row)
		}
	}
}

// moveConnections closes the connections that a row sends elsewhere.
func (a *Agent) moveConnections(row *regions.SpillRow) {
	a.guard.Leave(row.Model, row.Leave, guard.LeaveOver)
	a.guard.Rehome(row.Model, row.Rehome, guard.LeaveOver)
}
