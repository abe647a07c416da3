// Package lastcopy finds what a drained region goes on serving because no other region can, and whether clients would
// still reach it. It does no I/O.
package lastcopy

import (
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/preflight"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/models/names"
)

// Trial is a fleet under new overrides.
type Trial struct {
	Targets   []core.RegionID // the regions that they drain or weight
	After     *director.Table // the plan with them
	Hosts     []director.Host
	ZoneModel core.ModelName // the model for which the zone's own name stands
	Names     *names.Table
	HasPods   func(core.RegionID, core.ModelName) bool
}

// Check returns the last copies, and those of the overrides' strains that would harm clients.
func (t *Trial) Check(strains []preflight.Strain) *adminapi.GameDay {
	out := &adminapi.GameDay{ConfinedHosts: t.confinedHosts()}
	if !slices.ContainsFunc(t.After.Regions, isOpen) {
		out.CutOffs = append(out.CutOffs, "no region would be left to take the clients")
	}
	for _, e := range t.Names.Entries() {
		drained, open := t.holders(e)
		for _, h := range drained {
			copies := lacking(e, h, open)
			if len(copies) > 0 {
				out.CutOffs = append(out.CutOffs, t.obstacles(e, h.Region)...)
			}
			if len(open) > 0 {
				copies = append(copies, t.bound(h, open)...)
			}
			out.LastCopies = append(out.LastCopies, copies...)
		}
	}
	for _, s := range strains {
		switch {
		case s.Region == "": // the drained regions go on serving
		case s.Capacity > 0:
			out.Overloads = append(out.Overloads, s.String())
		case !t.forwardsToLastCopy(s.Region, s.Model):
			out.CutOffs = append(out.CutOffs, s.String())
		}
	}
	slices.Sort(out.CutOffs)
	out.CutOffs = slices.Compact(out.CutOffs)
	return out
}

func (t *Trial) confinedHosts() (out []string) {
	for _, h := range append(slices.Clip(t.Hosts), director.Host{Label: "@", Model: t.ZoneModel}) {
		if t.confines(h.Label, h.Model) && !slices.Contains(out, h.Label) {
			out = append(out, h.Label)
		}
	}
	return out
}

// confines reports whether a host's clients of a model have no healthy region but the targets.
func (t *Trial) confines(host string, model core.ModelName) (hasTarget bool) {
	s := t.After.At(host).Services[model]
	if s == nil {
		return false
	}
	for i := range s.Supply {
		isTarget := slices.Contains(t.Targets, t.After.Regions[i].ID)
		switch tier := s.Supply[i].Tier; {
		case isTarget && tier != director.Absent:
			hasTarget = true
		case tier < director.Silent:
			return false
		}
	}
	return hasTarget
}

func isOpen(p director.Place) bool {
	return p.Verdict.State != director.Draining && p.Verdict.Confidence > 0
}

// holders returns the targets that are drained and list a model, and the open regions that have pods for it.
func (t *Trial) holders(e *names.Entry) (drained, open []names.Holder) {
	for _, h := range e.Holders {
		switch p := t.After.Place(h.Region); {
		case p == nil:
		case p.Verdict.State == director.Draining && slices.Contains(t.Targets, p.ID):
			drained = append(drained, h)
		case isOpen(*p) && t.HasPods(p.ID, e.Name):
			open = append(open, h)
		}
	}
	return drained, open
}

// forwardsToLastCopy reports whether a region that gets a model's clients passes their requests to a drained region.
func (t *Trial) forwardsToLastCopy(region core.RegionID, model core.ModelName) bool {
	serves := func(target core.RegionID) bool { return t.HasPods(target, model) }
	return !t.HasPods(region, model) && slices.ContainsFunc(t.Targets, serves)
}

// obstacles says why other regions could not forward requests to a last copy.
func (t *Trial) obstacles(e *names.Entry, holder core.RegionID) (out []string) {
	if t.After.Place(holder).Verdict.Confidence == 0 {
		out = append(out, fmt.Sprintf("%s has a last copy, but is unreachable; see `rhumb status`", holder))
	}
	known := t.Names.Holders(&core.Request{Model: e.Name}, names.NewScope(nil, "", nil))
	for _, p := range t.After.Regions {
		takesPart := isOpen(p) || p.ID == holder
		if takesPart && !known.IsAble(p.ID) && !known.IsUnable(p.ID) {
			out = append(out, fmt.Sprintf("requests may not reach the last copies in %s because %s has not described its models", holder, p.ID))
		}
	}
	return out
}

// copyIn describes a last copy. Its name is the one that an exported drill has for the same use.
func copyIn(h names.Holder, name, what string) adminapi.LastCopy {
	return adminapi.LastCopy{Name: name, What: what, Model: string(h.Name), Region: string(h.Region)}
}

// lacking returns what a drained region has of a model, and no open region is known to have.
func lacking(e *names.Entry, h names.Holder, open []names.Holder) (out []adminapi.LastCopy) {
	if len(open) == 0 {
		kind := "the model "
		if e.Base != "" {
			kind = "the adapter "
		}
		return append(out, copyIn(h, string(h.Name), kind+string(h.Name)))
	}
	var others listing.Model
	for _, other := range open {
		others = others.Merge(*other.Model)
	}
	if len(others.Versions)+len(others.Contexts) == 0 { // the open regions have not described it
		return nil
	}
	for _, v := range h.Versions {
		if v != listing.Unknown && !slices.Contains(others.Versions, v) {
			out = append(out, copyIn(h, fmt.Sprintf("%s@v%d", h.Name, v), fmt.Sprintf("version %d of %s", v, h.Name)))
		}
	}
	if size := largestContext(h.Model); size > largestContext(&others) {
		out = append(out, copyIn(h, fmt.Sprintf("%s@long", h.Name), fmt.Sprintf("%s with a context of %d tokens", h.Name, size)))
	}
	return out
}

func largestContext(m *listing.Model) int64 {
	if len(m.Contexts) == 0 {
		return listing.Unknown
	}
	return slices.Max(m.Contexts)
}

// bound returns the geographies and hosts that allow a drained region, but none of a model's open regions.
func (t *Trial) bound(h names.Holder, open []names.Holder) (out []adminapi.LastCopy) {
	for _, label := range t.After.Place(h.Region).Geographies {
		hasLabel := func(other names.Holder) bool { return slices.Contains(t.After.Place(other.Region).Geographies, label) }
		if !slices.ContainsFunc(open, hasLabel) {
			out = append(out, copyIn(h, fmt.Sprintf("%s@%s", h.Name, label), fmt.Sprintf("%s in the geography %s", h.Name, label)))
		}
	}
	for i := range t.Hosts {
		host := &t.Hosts[i]
		if slices.Contains(host.Only, h.Region) && t.confines(host.Label, h.Name) {
			out = append(out, copyIn(h, fmt.Sprintf("%s@host-%s", h.Name, host.Label), fmt.Sprintf("%s at the host %s", h.Name, host.Label)))
		}
	}
	return out
}
