package director

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// Control is what is carried from one plan to the next and is not an input from
// outside: it holds the memory of judging and planning.
type Control struct {
	// Verdicts are of the previous plan, sorted by region. They are this director's own,
	// as its probes are.
	Verdicts []Verdict
	// Landings are what this director's plans should have brought to each region by the time
	// Landed, sorted by region and model.
	Landings []Landing
	Landed   time.Time
	Shared
}

// Shared is the part of the control that directors exchange, so that all remember the same
// models and freeze the same plan.
type Shared struct {
	// Plan counts the plans that led to this one, and By is the director that made the
	// last of them.
	Plan uint64
	By   string
	// Known are the models that each region has had within [KnownFor], sorted by
	// region and model: a name does not vanish because an agent restarts.
	Known []Known
	// Common are the models that the apex followed in the previous plan, sorted.
	Common []regions.ModelName
	// Asked is what the director was asked up to the previous plan, in thousandths. All add
	// up what each was asked, and take the mix of models from one.
	Asked Demand
	// Steady are the regions that the director has not lost of late, sorted. One that any
	// director says so of is not held: it is that director's way there that was lost.
	Steady []regions.ID
	// Short are the TTLs that were shorter than the zone's within [calm], sorted by region and model: all
	// directors have them for as long as any has needed them.
	Short []ShortTTL
	// Basis is what the previous plan rested on, for the case that an operator freezes
	// it; nil before the first.
	Basis *Basis
}

// Sort brings what comes from outside into the order that planning searches it by.
func (s *Shared) Sort() {
	slices.SortFunc(s.Known, Known.compare)
	slices.SortFunc(s.Short, ShortTTL.compare)
	slices.Sort(s.Common)
	if s.Basis != nil {
		slices.SortFunc(s.Basis.Figures, Figures.compare)
	}
}

// Known is one model that one region has, or had until Listed.
type Known struct {
	Region regions.ID
	Model  regions.ModelName
	Listed time.Time
}

// compare is the order of region and model.
func (k Known) compare(l Known) int {
	return cmp.Or(cmp.Compare(k.Region, l.Region), cmp.Compare(k.Model, l.Model))
}

func (c Control) verdict(id regions.ID) *Verdict {
	i := sort.Search(len(c.Verdicts), func(i int) bool { return c.Verdicts[i].Region >= id })
	if i == len(c.Verdicts) || c.Verdicts[i].Region != id {
		return nil
	}
	return &c.Verdicts[i]
}

// leads reports that all are to plan from s rather than from t: more plans led to it, or
// as many and its director's name is lower.
func (s *Shared) leads(t *Shared) bool {
	return cmp.Or(cmp.Compare(t.Plan, s.Plan), cmp.Compare(s.By, t.By)) < 0
}

// Adopt is the control after another director has said its own: that one's where it
// leads. What only one of two has known of the regions' models is known to both, and both
// have the shorter TTLs of either.
//
// It reports whether it leads.
func (c Control) Adopt(said Shared) (Control, bool) {
	known := slices.Clone(c.Known)
	for _, k := range said.Known {
		if i, have := slices.BinarySearchFunc(known, k, Known.compare); !have {
			known = slices.Insert(known, i, k)
		}
	}
	short := slices.Clone(c.Short)
	for _, s := range said.Short {
		if i, have := slices.BinarySearchFunc(short, s, ShortTTL.compare); have {
			short[i] = short[i].shorter(s)
		} else {
			short = slices.Insert(short, i, s)
		}
	}
	leads := said.leads(&c.Shared)
	if leads {
		if said.Basis == nil { // not frozen there, or not yet
			said.Basis = c.Basis
		}
		c.Shared = said
	}
	c.Known, c.Short = known, short
	return c, leads
}

// KnownFor is how long a model that a region does not list any more is still
// one of its models, without a pod: as long as a silent region is remembered. A
// name must not vanish because an agent has restarted and has not found its pods
// yet.
const KnownFor = 7 * 24 * time.Hour

// maxKnown is how many models are remembered of a region, the most that a status
// can list: who has a region's key can't fill the directors' memory with names.
const maxKnown = 256

// remember is what is known of the regions' models, given what was: the models
// that are listed now, and those that were within KnownFor.
func remember(before []Known, all []regions.Region, now time.Time) []Known {
	old := map[regions.ID][]Known{}
	for _, k := range before {
		old[k.Region] = append(old[k.Region], k)
	}
	var out []Known
	for i := range all {
		r := &all[i]
		var have []Known
		for _, m := range r.Models {
			have = append(have, Known{r.ID, m.Name, r.Heard})
		}
		for _, k := range old[r.ID] {
			if r.Model(k.Model) == nil && now.Sub(k.Listed) < KnownFor {
				have = append(have, k)
			}
		}
		slices.SortFunc(have, func(a, b Known) int {
			return cmp.Or(b.Listed.Compare(a.Listed), cmp.Compare(a.Model, b.Model))
		})
		have = have[:min(len(have), maxKnown)]
		slices.SortFunc(have, Known.compare)
		out = append(out, have...)
	}
	return out
}
