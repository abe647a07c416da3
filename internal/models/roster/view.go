package roster

import (
	"maps"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// maxStandIns bounds the plans that are made for classes. The followers of smaller classes get the plan of a leader,
// whose regions spill their requests over.
const maxStandIns = 64

// View assigns each name to the one whose plan it shares. It is immutable. A nil View has no followers.
//
// Adapters that are wherever their base model is share its plan. Any other class shares that of its stand-in: its first
// name, for which [Project] adds entries to the snapshot.
type View struct {
	index *Index
	own   map[core.ModelName]bool // followers with a plan of their own
	plans map[*class]core.ModelName
}

// Project returns the snapshot to plan with, and the view that belongs to it. The names in apart share no plan, because
// rules or overrides apply to them alone. Those in known keep their plans.
func Project(s core.Snapshot, x *Index, apart, known []core.ModelName) (core.Snapshot, *View) {
	if x == nil || len(x.members) == 0 {
		return s, nil
	}
	v := &View{index: x, own: map[core.ModelName]bool{}, plans: map[*class]core.ModelName{}}
	listers := map[core.ModelName]int{} // regions with an entry
	for _, r := range s.Regions() {
		for i := range r.Models {
			listers[r.Models[i].Name]++
		}
	}
	var added []core.ModelName
	for _, name := range slices.Concat(slices.Collect(maps.Keys(listers)), apart, known) {
		m, follows := x.members[name]
		if !follows || v.own[name] {
			continue
		}
		v.own[name] = true
		if m.departed.IsZero() || listers[name] == 0 {
			added = append(added, name)
		}
	}
	for _, c := range x.classes {
		if len(v.plans) == maxStandIns {
			break
		}
		first := slices.IndexFunc(c.names, func(name core.ModelName) bool { return !v.own[name] })
		base := c.holders[0].Leader
		sharesBase := c.isEverywhere(s, listers[base]) && !slices.Contains(apart, base) && !x.Knows(base)
		if first >= 0 && !sharesBase {
			v.plans[c] = c.names[first]
			added = append(added, c.names[first])
		}
	}
	return x.withEntries(s, added), v
}

// isEverywhere reports whether a class consists of adapters of one base model, in all regions that list the model.
func (c *class) isEverywhere(s core.Snapshot, listers int) bool {
	return len(c.holders) == listers && !slices.ContainsFunc(c.holders, func(h Holder) bool {
		r := s.Region(h.Region)
		return !h.Adapter || h.Leader != c.holders[0].Leader || r == nil || FindEntry(r.Models, h.Leader) == nil
	})
}

// withEntries returns a snapshot in which the given followers have entries.
func (x *Index) withEntries(s core.Snapshot, names []core.ModelName) core.Snapshot {
	if len(names) == 0 {
		return s
	}
	reports := slices.Clone(s.Reports)
	for i, r := range s.Reports {
		status := *r.Status
		status.Models = slices.Clone(status.Models)
		listed := s.Region(status.Region).Models
		for _, name := range names {
			h, holds := x.members[name].class.holder(status.Region)
			if !holds || FindEntry(listed, name) != nil || FindEntry(r.Status.Models, name) != nil {
				continue
			}
			if m := x.derive(h, r.Status.Models, name); m != nil {
				status.Models = append(status.Models, *m)
			}
		}
		SortEntries(status.Models)
		reports[i].Status = &status
	}
	return core.NewSnapshot(reports)
}

// Plan returns the name whose plan applies to a name.
func (v *View) Plan(name core.ModelName) core.ModelName {
	if !v.Shares(name) {
		return name
	}
	c := v.index.members[name].class
	if standIn, ok := v.plans[c]; ok {
		return standIn
	}
	return c.holders[0].Leader
}

// Shares reports whether a name is a follower without a plan of its own. A stand-in's plan is that of its class.
func (v *View) Shares(name core.ModelName) bool { return v.Index().Knows(name) && !v.own[name] }

// Index returns the followers.
func (v *View) Index() *Index {
	if v == nil {
		return nil
	}
	return v.index
}

// Equal reports whether two views are known to assign the same plans.
func (v *View) Equal(other *View) bool {
	if v == nil || other == nil {
		return v == other
	}
	return v.index == other.index && maps.Equal(v.own, other.own) && maps.Equal(v.plans, other.plans)
}

// Sharers returns the other names that regions list, and that have the plan of a name.
func (v *View) Sharers(name core.ModelName) (out []core.ModelName) {
	for other := range v.Index().All() {
		if other != name && v.Plan(other) == name {
			out = append(out, other)
		}
	}
	return out
}
