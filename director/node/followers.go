package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/preflight"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// project returns the snapshot to plan with: the statuses, with entries for the followers that need a plan and without
// the retired models.
func project(s core.Snapshot, followers *roster.Index, hosts []director.Host, active []override.Override, known []director.Known) (core.Snapshot, *roster.View) {
	var apart, planned []core.ModelName
	for i := range hosts {
		if hosts[i].Ruled() {
			apart = append(apart, hosts[i].Model)
		}
	}
	for _, o := range active {
		apart = append(apart, o.Model)
	}
	for _, k := range known {
		if followers.Knows(k.Model) {
			planned = append(planned, k.Model)
		}
	}
	s, view := roster.Project(s, followers, apart, planned)
	return withoutRetired(s, active), view
}

// service returns the plan that applies to a model, or nil if the fleet has no such model.
func (w *routingState) service(m core.ModelName) *director.Service {
	return w.table.Services[w.view.Plan(m)]
}

// models returns the planned models and the followers that share their plans, in order.
func (w *routingState) models() []core.ModelName {
	out := w.table.Models()
	for name := range w.view.Index().All() {
		if w.table.Services[name] == nil && w.service(name) != nil {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

// allEntries returns a region's entries for all its names.
func allEntries(w *routingState, r *core.Region) []core.ModelStatus {
	return w.view.Index().Expand(r)
}

// plannedEntries returns a region's own entries, and those of its followers that have a plan.
func plannedEntries(w *routingState, r *core.Region) []core.ModelStatus {
	out := slices.Clone(r.Models)
	if planned := w.inputs.Snapshot.Region(r.ID); planned != nil {
		for _, m := range planned.Models {
			if m.Follows != "" && r.Model(m.Name) == nil {
				out = append(out, m)
			}
		}
	}
	return out
}

// describeModels returns the API's form of a region's entries, without those of retired models.
func (w *routingState) describeModels(id core.RegionID, entries []core.ModelStatus) []adminapi.Model {
	out := make([]adminapi.Model, 0, len(entries))
	for i := range entries {
		m := &entries[i]
		if pin := w.table.Orders.Pinned(m.Name); pin == nil || !pin.Retires() {
			out = append(out, modelToAPI(m, w.table.Supply(id, w.view.Plan(m.Name))))
		}
	}
	return out
}

// noteSharers adds to each critical finding about a model the other names that it concerns.
func (w *routingState) noteSharers(all []adminapi.Finding) {
	for i := range all {
		f := &all[i]
		if f.Model == "" || f.Region != "" || f.Severity != adminapi.Critical {
			continue
		}
		if others := w.view.Sharers(core.ModelName(f.Model)); len(others) > 0 {
			f.Detail = strings.TrimSpace(f.Detail + "\nThis also concerns " + mark.List(others) + ".")
		}
	}
}

// withSharers returns the predicted overloads for display: each Model becomes a summary of the names that share its plan.
func (w *routingState) withSharers(strains []preflight.Strain) []preflight.Strain {
	for i := range strains {
		s := &strains[i]
		if others := w.view.Sharers(s.Model); len(others) > 0 {
			s.Model = core.ModelName(roster.Summary(slices.Insert(others, 0, s.Model)))
		}
	}
	return strains
}

// reportLeftOut records the names that exceed a limit of the fleet as this director's problems.
func (n *Node) reportLeftOut(w *routingState) {
	var tooMany error
	if names := w.view.Index().LeftOut(); len(names) > 0 {
		tooMany = fmt.Errorf("the fleet holds %d adapters and idle models; only their own regions serve %s", roster.MaxFleetNames, roster.Summary(names))
	}
	diagnostics.Set(n.log, "fleet names", diagnostics.Problem{
		Kind: diagnostics.Other, Title: "The fleet has too many names", Remedy: "Unload adapters or models, or split the fleet.",
	}, tooMany)
}
