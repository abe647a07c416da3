package director

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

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
