package director

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Control is the planner state carried from one plan to the next.
type Control struct {
	// Verdicts are this director's health states from the previous plan, sorted by region. They are not shared.
	Verdicts []Verdict `json:"Verdicts"`
	// Landings are the shares of requests that each region is expected to receive, sorted by region and model. Landed
	// is the time at which they were computed.
	Landings []Landing `json:"Landings"`
	Landed   time.Time `json:"Landed"`
	// Crashes are sorted by region and model. Each director counts them itself, from the statuses.
	Crashes []Crashes `json:"Crashes,omitempty"`
	Shared
}

// Shared is the planner state that directors exchange, so that they all know the same models and
// freeze the same plan.
type Shared struct {
	// Plan is the plan's sequence number, and By the director that computed it.
	Plan uint64 `json:"Plan"`
	By   string `json:"By"`
	// Known lists the models each region reported within [KnownFor], sorted by region and model.
	Known []Known `json:"Known"`
	// Common lists, sorted, the models that had a large share of requests in the previous plan. Single networks are
	// measured against the regions that have them ([Table.Choice]).
	Common []core.ModelName `json:"Common"`
	// Asked holds the director's recent query counts, each multiplied by 1000. When directors merge their states,
	// they add up the per-cell counts, but copy the per-model counts (Mix) from the director with the highest plan
	// sequence number.
	Asked Demand `json:"Asked"`
	// Steady lists, sorted, the regions that this director has not recently marked lost. A peer that did mark one of
	// them lost restores it without the usual hold-down (a period of overflow traffic only), because the fault was in
	// that peer's own network path.
	Steady []core.RegionID `json:"Steady"`
	// Basis is the previous plan's saved inputs, used if an operator freezes it. It is nil before the first plan.
	Basis *Basis `json:"Basis"`
}

// Sort sorts decoded state for the planner's binary searches.
func (s *Shared) Sort() {
	slices.SortFunc(s.Known, Known.compare)
	slices.Sort(s.Common)
	if s.Basis != nil {
		slices.SortFunc(s.Basis.Figures, Figures.compare)
	}
}

// Known records when a region last listed a model in its status.
type Known struct {
	Region core.RegionID  `json:"Region"`
	Model  core.ModelName `json:"Model"`
	Listed time.Time      `json:"Listed"`
}

func (k Known) compare(l Known) int {
	return cmp.Or(cmp.Compare(k.Region, l.Region), cmp.Compare(k.Model, l.Model))
}

func (c Control) verdict(id core.RegionID) *Verdict {
	i := sort.Search(len(c.Verdicts), func(i int) bool { return c.Verdicts[i].Region >= id })
	if i == len(c.Verdicts) || c.Verdicts[i].Region != id {
		return nil
	}
	return &c.Verdicts[i]
}

// supersedes reports whether s wins over t: it has the higher sequence number or, on a tie, the lower director
// name.
func (s *Shared) supersedes(t *Shared) bool {
	return cmp.Or(cmp.Compare(t.Plan, s.Plan), cmp.Compare(s.By, t.By)) < 0
}

// Adopt merges a peer's state into c and reports whether the peer's state superseded it. In either case the result
// has the union of known models.
func (c Control) Adopt(peer Shared) (Control, bool) {
	known := slices.Clone(c.Known)
	for _, k := range peer.Known {
		if i, have := slices.BinarySearchFunc(known, k, Known.compare); !have {
			known = slices.Insert(known, i, k)
		}
	}
	leads := peer.supersedes(&c.Shared)
	if leads {
		if peer.Basis == nil { // peers send their saved plan inputs only while the plan is frozen
			peer.Basis = c.Basis
		}
		c.Shared = peer
	}
	c.Known = known
	return c, leads
}

// KnownFor is how long a model stays listed for a region, with no pods, after the region stops
// reporting the model. Regions that stop reporting altogether are kept equally long. A DNS name must
// not vanish because a restarted agent has not yet found its pods.
const KnownFor = 7 * 24 * time.Hour

// maxKnown limits the models kept per region to the most a status can list, so a compromised region cannot exhaust
// a director's memory.
const maxKnown = 256

// updateKnown returns the models that regions report now or reported within KnownFor.
func updateKnown(before []Known, all []core.Region, now time.Time) []Known {
	old := map[core.RegionID][]Known{}
	for _, k := range before {
		old[k.Region] = append(old[k.Region], k)
	}
	var out []Known
	for i := range all {
		r := &all[i]
		var have []Known
		for _, m := range r.Models {
			if m.Follows == "" { // rosters have a memory of their own
				have = append(have, Known{r.ID, m.Name, r.Heard})
			}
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
