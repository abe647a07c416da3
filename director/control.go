package director

import (
	"cmp"
	"math"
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

// ShortTTL is for how long answers live that name a region first, by what room it had for a model, or for a
// host's clients ([Host.Key]), when that was last needed.
type ShortTTL struct {
	Region regions.ID
	Model  regions.ModelName
	TTL    time.Duration
	Needed time.Time
}

func (s ShortTTL) compare(t ShortTTL) int {
	return cmp.Or(cmp.Compare(s.Region, t.Region), cmp.Compare(s.Model, t.Model))
}

// shorter is the one of two of the same region and model that holds for all who know both.
func (s ShortTTL) shorter(t ShortTTL) ShortTTL {
	if cmp.Or(cmp.Compare(s.TTL, t.TTL), t.Needed.Compare(s.Needed)) <= 0 {
		return s
	}
	return t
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

// Basis is what of a plan moves with the load. A frozen plan goes on being made from the
// same basis: then it changes only with the regions' verdicts.
type Basis struct {
	Figures []Figures // sorted by region and model
	Demand  Demand
}

// Figures are what a region can do and has of one model.
type Figures struct {
	Region regions.ID
	Model  regions.ModelName
	// Capacity is by the region's own word: how far that is believed verdicts say, which no freeze keeps.
	Capacity, Load regions.MilliSlots
	// Lasting is the load without what is gone before clients can be sent elsewhere for it.
	Lasting   regions.MilliSlots
	Wait      regions.Micros
	Residence regions.Micros
	// Stray is what part of the model's requests comes there beside those that are sent there,
	// in millionths; less than none where fewer come.
	Stray int64
}

func (f Figures) compare(g Figures) int {
	return cmp.Or(cmp.Compare(f.Region, g.Region), cmp.Compare(f.Model, g.Model))
}

// of are the figures of a model in a region, zeros if it had none.
func (b *Basis) of(id regions.ID, m regions.ModelName) Figures {
	i, ok := slices.BinarySearchFunc(b.Figures, Figures{Region: id, Model: m}, Figures.compare)
	if !ok {
		return Figures{}
	}
	return b.Figures[i]
}

// raised is the basis of a frozen plan with what regions can do by now, where that is more: that pods are back
// or were added is no matter of load. Less does not count, lest clients go to and fro.
func (p *planner) raised(frozen *Basis) *Basis {
	out := &Basis{Figures: slices.Clone(frozen.Figures), Demand: frozen.Demand}
	for i := range p.regions {
		for _, ms := range p.regions[i].Models {
			now := Figures{Region: p.regions[i].ID, Model: ms.Name, Capacity: capacityOf(&ms)}
			if at, had := slices.BinarySearchFunc(out.Figures, now, Figures.compare); had {
				out.Figures[at].Capacity = max(out.Figures[at].Capacity, now.Capacity)
			} else {
				out.Figures = slices.Insert(out.Figures, at, now)
			}
		}
	}
	return out
}

// maxWait is the longest wait that is told apart from longer ones.
const maxWait regions.Micros = 3600 * 1e6

// maxSequences bounds what is believed of a model's load in one region, so that
// no sum over a table's models, regions and cells can overflow: 256 models of 100
// regions stay below 10^17 micro-slots. No pool runs a million sequences.
const maxSequences = 1_000_000

// capacityOf is what a region says that it can do of a model.
func capacityOf(ms *regions.ModelStatus) regions.MilliSlots {
	return min(ms.Slots, regions.Slots(maxSequences))
}

// loadOf is what it has of that, in flight and queued.
func loadOf(ms *regions.ModelStatus) regions.MilliSlots {
	return regions.Slots(int(min(ms.InFlight, maxSequences)) + int(min(ms.Queued, maxSequences)))
}

// basis is the one of a plan that is made now.
func (p *planner) basis() *Basis {
	b := &Basis{Demand: p.in.Demand}
	before := p.in.Control.Basis
	if before == nil {
		before = &Basis{}
	}
	stray := map[regions.ModelName][]int64{}
	for i := range p.regions {
		r := &p.regions[i]
		for _, ms := range r.Models {
			if stray[ms.Name] == nil {
				stray[ms.Name] = p.strays(ms.Name)
			}
			now := Figures{
				Region: r.ID, Model: ms.Name,
				Capacity: capacityOf(&ms), Load: loadOf(&ms),
				Wait: min(ms.Wait, maxWait), Residence: min(ms.Residence, maxWait), Stray: stray[ms.Name][i],
			}
			now.lasts(before.of(r.ID, ms.Name), p.now.Sub(p.in.Control.Landed))
			b.Figures = append(b.Figures, now)
		}
	}
	slices.SortFunc(b.Figures, Figures.compare)
	return b
}

// lasts finds what of the load lasts, given the figures before and how long ago that was. Answers hold
// for [TurnEvery] at least. Where requests take less than that, the load of a moment is over by the time
// that clients go elsewhere for it, and others have come: it is averaged over the difference.
func (f *Figures) lasts(before Figures, passed time.Duration) {
	over := TurnEvery - f.Residence.Duration()
	if f.Lasting = f.Load; over <= 0 || f.Residence <= 0 || before.Residence <= 0 || passed < 0 {
		return
	}
	f.Lasting = before.Lasting + regions.MilliSlots(float64(f.Load-before.Lasting)*(1-math.Exp(-passed.Seconds()/over.Seconds())))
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
