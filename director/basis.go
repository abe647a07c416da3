package director

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Basis holds the load-dependent inputs of a plan. While an operator freezes routing, each plan reuses the previous
// basis, so plans follow region health but not load.
type Basis struct {
	Figures []Figures `json:"Figures"` // sorted by region and model
	Demand  Demand    `json:"Demand"`
}

// Figures are one region's capacity and load for one model.
type Figures struct {
	Region core.RegionID  `json:"Region"`
	Model  core.ModelName `json:"Model"`
	// Capacity is as reported, or its average while the region is full. [Verdict.Confidence] is applied later, because
	// it must keep changing during a freeze.
	Capacity core.MilliSlots `json:"Capacity"`
	Load     core.MilliSlots `json:"Load"`
	// Lasting is Load smoothed to exclude spikes that end before clients can be rerouted, or that spillover absorbs.
	Lasting   core.MilliSlots `json:"Lasting"`
	Wait      core.Micros     `json:"Wait"`
	Residence core.Micros     `json:"Residence"`
	// Stray is the region's observed share of the model's requests minus the share that the plan expected, in
	// millionths.
	Stray int64 `json:"Stray"`
	// Slowdown is [Supply.Slowdown].
	Slowdown core.Micros `json:"Slowdown,omitempty"`
	// Mean is the moving average of Load that Lasting follows, and Window its time constant.
	Mean   core.MilliSlots `json:"Mean,omitempty"`
	Window core.Micros     `json:"Window,omitempty"`
	Pods   int             `json:"Pods,omitempty"` // in rotation
}

func (f Figures) compare(g Figures) int {
	return cmp.Or(cmp.Compare(f.Region, g.Region), cmp.Compare(f.Model, g.Model))
}

// of returns the figures of a model in a region, or the zero value.
func (b *Basis) of(id core.RegionID, m core.ModelName) Figures {
	i, ok := slices.BinarySearchFunc(b.Figures, Figures{Region: id, Model: m}, Figures.compare)
	if !ok {
		return Figures{}
	}
	return b.Figures[i]
}

// raiseCapacity returns a frozen basis updated with any capacity increases, so recovered or added pods are used. A
// frozen basis is the one saved when an operator froze routing. Decreases are ignored to keep clients from oscillating.
func (p *planner) raiseCapacity(frozen *Basis) *Basis {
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

// maxWait caps reported queue waits and service times.
const maxWait core.Micros = 3600 * 1e6

// maxSequences caps a region's reported load and capacity for a model, so that sums cannot overflow: 256 models in
// 100 regions stay below 10^17 micro-slots. No real pool runs a million sequences.
const maxSequences = 1_000_000

func capacityOf(ms *core.ModelStatus) core.MilliSlots {
	return min(ms.Slots, core.Slots(maxSequences))
}

// loadOf returns in-flight plus queued requests, without those of low priority, which move no clients.
func loadOf(ms *core.ModelStatus) core.MilliSlots {
	return slotsOf(ms.InFlight-min(ms.InFlight, ms.LowInFlight)) + slotsOf(ms.Queued-min(ms.Queued, ms.LowQueued))
}

func slotsOf(requests uint32) core.MilliSlots {
	return core.Slots(int(min(requests, maxSequences)))
}

// currentBasis builds a Basis from the current inputs.
func (p *planner) currentBasis() *Basis {
	b := &Basis{Demand: p.in.Demand}
	before := p.in.Control.Basis
	if before == nil {
		before = &Basis{}
	}
	if p.calm && !slices.ContainsFunc(p.places, keepsBursts) {
		b.Demand = b.Demand.steadied(before.Demand)
	}
	stray := map[core.ModelName][]int64{}
	slowdowns := map[core.ModelName][]core.Micros{}
	for i := range p.regions {
		r := &p.regions[i]
		for _, ms := range r.Models {
			if stray[ms.Name] == nil {
				stray[ms.Name] = p.deviations(ms.Name, before)
				slowdowns[ms.Name] = p.slowdowns(ms.Name)
			}
			now := Figures{
				Region: r.ID, Model: ms.Name,
				Capacity: capacityOf(&ms), Load: loadOf(&ms),
				Wait: min(ms.Wait, maxWait), Residence: min(ms.Residence, maxWait), Stray: stray[ms.Name][i],
				Slowdown: slowdowns[ms.Name][i], Pods: ms.Pods.Taking(),
			}
			p.smoothLoad(i, &now, before.of(r.ID, ms.Name))
			p.smoothCapacity(&now, before.of(r.ID, ms.Name))
			b.Figures = append(b.Figures, now)
		}
	}
	slices.SortFunc(b.Figures, Figures.compare)
	return b
}
