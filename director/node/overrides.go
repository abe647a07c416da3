package node

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/internal/lastcopy"
	"github.com/rhumb-lb/rhumb/director/preflight"
	"github.com/rhumb-lb/rhumb/director/whatif"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/spelling"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// adminOverrides returns the active and superseded overrides.
func (n *Node) adminOverrides(*http.Request) (any, error) {
	s := override.Stand(n.gossip.Overrides(), n.opts.Now())
	s.Holds = append([]override.Override{}, s.Holds...) // never null in JSON
	s.Lost = append([]override.Lost{}, s.Lost...)
	return s, nil
}

// adminOverride submits a signed override. The operator's signature authorizes it, not access to the API.
func (n *Node) adminOverride(r *http.Request) (any, error) {
	var in adminapi.SignedOverride
	if err := admin.Read(r, &in); err != nil {
		return nil, err
	}
	if len(in.Cert) == 0 || len(in.Record) == 0 {
		return nil, admin.Invalid("an operator certificate and a signed record are required; use rhumb drain, weight, pin or freeze")
	}
	o, err := n.gossip.Submit(in.Cert, in.Record, func(o *override.Override) error {
		if o.Retires() {
			return n.checkRetirement(o.Model, in.Force)
		}
		if err := n.validateOverrideTarget(o); err != nil || in.Force || o.Lifts || o.Do == override.Freeze {
			return err
		}
		if strains := n.predictOverloads(o); len(strains) > 0 {
			return &admin.Error{Status: http.StatusConflict, Err: fmt.Errorf("%s; use --force to apply it anyway", preflight.Text(n.loop.state.Load().withSharers(strains)))}
		}
		return nil
	})
	switch {
	case errors.Is(err, gossip.ErrStale):
		return nil, &admin.Error{Status: http.StatusConflict, Err: fmt.Errorf("%w: check the current overrides and retry", err)}
	case errors.As(err, new(*admin.Error)):
		return nil, err
	case err != nil:
		return nil, &admin.Error{Status: http.StatusForbidden, Err: err}
	}
	n.saveState() // persist before acknowledging
	return o, nil
}

func (n *Node) predictOverloads(o *override.Override) []preflight.Strain {
	in, now := n.loop.state.Load().inputs, n.opts.Now()
	if o.Clients.IsValid() {
		return preflight.Pinned(in, now, o.Region, n.clientStats.Elsewhere(o.Clients, o.Region))
	}
	_, check := n.tryOverrides(&in, *o)
	return check.Strains
}

// tryOverrides returns the plan with new overrides, and its overloads.
func (n *Node) tryOverrides(in *director.Inputs, all ...override.Override) (*director.Table, whatif.Check) {
	base := preflight.NewBaseline(*in, n.opts.Now())
	after, planned := base.Try(all...)
	return after, whatif.Try(base.Table, after, planned, in, n.peaks.figures().loads)
}

// preflight predicts the combined effect of drains and weights.
func (n *Node) preflight(all []override.Override) adminapi.Preflight {
	w := n.loop.state.Load()
	after, check := n.tryOverrides(&w.inputs, all...)
	trial := lastcopy.Trial{After: after, Hosts: w.inputs.Hosts, Names: w.directory, HasPods: func(id core.RegionID, m core.ModelName) bool {
		return roster.HasPods(w.view.Index(), w.inputs.Snapshot.Region(id), m)
	}}
	for i := range all {
		trial.Targets = append(trial.Targets, all[i].Region)
	}
	if zone, known := w.lookupHost(apexLabel); known {
		trial.ZoneModel = zone.model
	}
	out := adminapi.Preflight{Strains: []string{}, Unproven: check.Unproven, GameDay: trial.Check(check.Strains)}
	for _, s := range w.withSharers(check.Strains) {
		out.Strains = append(out.Strains, s.String())
	}
	return out
}

// validateOverrideTarget rejects a new override that names an unknown region or model, because such an override,
// usually a typo, would be kept for days without any effect or error.
func (n *Node) validateOverrideTarget(o *override.Override) error {
	w := n.loop.state.Load()
	if o.Lifts {
		return nil
	}
	if o.Region != "" && w.table.Place(o.Region) == nil {
		return unknown("region", string(o.Region), regionNames(w.table))
	}
	if o.Model != "" && w.service(o.Model) == nil {
		var known []string
		for _, m := range w.models() {
			known = append(known, string(m))
		}
		return unknown("model", string(o.Model), known)
	}
	return nil
}

func regionNames(t *director.Table) (out []string) {
	for _, p := range t.Regions {
		out = append(out, string(p.ID))
	}
	return out
}

// maxChoices is the number of names that an error lists.
const maxChoices = 100

func unknown(what, name string, known []string) error {
	if near := spelling.Nearest(name, known); near != "" {
		return admin.Invalid("no %s %q; did you mean %s?", what, name, near)
	}
	if len(known) == 0 {
		return admin.Invalid("no %s %q: this director has not discovered any yet", what, name)
	}
	if len(known) > maxChoices {
		return admin.Invalid("no %s %q among %d; rhumb status -o json lists them", what, name, len(known))
	}
	return admin.Invalid("no %s %q; choose one of %s", what, name, strings.Join(known, ", "))
}
