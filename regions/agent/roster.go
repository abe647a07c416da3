package agent

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
)

// publishStatus gossips a status, whose entries are those of all models and routes. Adapters and most idle models go
// into its roster.
func (a *Agent) publishStatus(now time.Time, folder *roster.Folder, s core.Status, adapters *adapterStatuses) {
	current := a.catalog.Load()
	names := roster.Names{Models: s.Models, Withdrawn: current.withdrawn, Listing: current.listing}
	names.Adapters, names.LeadingAdapters = adapters.followers()
	folded := folder.Fold(now, names)
	s.Models = folded.Entries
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

// handleSpillRow applies a director's spillover plan for one model.
func (a *Agent) handleSpillRow(heard time.Time, row *core.SpillRow) {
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
func (a *Agent) moveConnections(row *core.SpillRow) {
	a.guard.Leave(row.Model, row.Leave, guard.LeaveOver)
	a.guard.Rehome(row.Model, row.Rehome, guard.LeaveOver)
}
