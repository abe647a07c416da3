package director

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// slowdowns returns, by region, how much later the first token of a model comes than in the fastest region
// that serves like prompts. Agents publish a new curve only after a clear change, so the result is steady.
func (p *planner) slowdowns(m regions.ModelName) []regions.Micros {
	statuses := make([]*regions.ModelStatus, len(p.regions))
	var references []*regions.ModelStatus
	for i := range p.regions {
		ms := p.regions[i].Model(m)
		if ms == nil || ms.Curve == (regions.TTFTCurve{}) {
			continue
		}
		statuses[i] = ms
		if tier(p.places[i].Verdict, ms.Pods.Taking() > 0) == Fit && ms.Failing < regions.Whole {
			references = append(references, ms)
		}
	}
	out := make([]regions.Micros, len(p.regions))
	for i, ms := range statuses {
		if ms != nil {
			out[i] = min(slowdown(ms, references), maxWait)
		}
	}
	return out
}

// slowdown compares one region's status with those of the healthy regions, which may include it.
func slowdown(ms *regions.ModelStatus, references []*regions.ModelStatus) regions.Micros {
	var most, second regions.Micros
	compared := 0
	for _, other := range references {
		own, theirs := ms.Curve.Versus(&other.Curve)
		if other == ms || own == 0 {
			continue
		}
		compared++
		extra := excessTTFT(own, theirs, ignoredSlowdown)
		most, second = max(most, extra), max(second, min(most, extra))
	}
	// A region's own past confirms a slowdown as well as a third region does.
	var sincePast regions.Micros
	if ms.UsualTTFT > 0 {
		sincePast = excessTTFT(ms.Curve.Mean(), ms.UsualTTFT, ignoredChange)
	}
	switch compared {
	case 0:
		return sincePast
	case 1:
		return most
	default:
		return min(most, max(second, sincePast, maxUnconfirmed))
	}
}

// excessTTFT returns the part of the difference between two TTFTs that routing takes into account.
func excessTTFT(own, reference, ignored regions.Micros) regions.Micros {
	if own <= reference+ignored {
		return 0
	}
	ratio := mulDiv(int64(own), int64(regions.Whole), int64(max(1, reference)))
	counted := min(max(ratio, equalTTFT), slowTTFT) - equalTTFT
	return regions.Micros(mulDiv(int64(own-reference), counted, slowTTFT-equalTTFT))
}

// slowdownsOf returns each region's slowdown, or nil if no region has one.
func slowdownsOf(all []Supply) []regions.Micros {
	if !slices.ContainsFunc(all, func(have Supply) bool { return have.Slowdown > 0 }) {
		return nil
	}
	out := make([]regions.Micros, len(all))
	for i, have := range all {
		out[i] = have.Slowdown
	}
	return out
}

// withSlowdowns returns the RTTs of each cell and region plus the region's slowdown.
func withSlowdowns(rtt [][]regions.Micros, slowdowns []regions.Micros) [][]regions.Micros {
	out := make([][]regions.Micros, len(rtt))
	for c := range rtt {
		out[c] = slices.Clone(rtt[c])
		for r, extra := range slowdowns {
			out[c][r] += extra
		}
	}
	return out
}

// keepTrials returns one in [trialOneIn] of a slow region's clients to it. home is each cell's split by distance
// alone. Trials ignore the region's capacity, whose estimate may be as outdated as its speed.
func (f *flow) keepTrials(home [][]part, slowdowns []regions.Micros) {
	for c := range f.x {
		for _, own := range home[c] {
			trial := part{Region: own.Region, Amount: own.Amount / trialOneIn}
			keeps := slices.ContainsFunc(f.x[c], func(x part) bool { return x.Region == trial.Region })
			if slowdowns[trial.Region] == 0 || trial.Amount == 0 || len(f.x[c]) == 0 || keeps {
				continue
			}
			largest := slices.Index(f.x[c], slices.MaxFunc(f.x[c], func(a, b part) int { return cmp.Compare(a.Amount, b.Amount) }))
			from := &f.x[c][largest]
			trial.Amount = min(trial.Amount, from.Amount/2)
			from.Amount -= trial.Amount
			f.load[from.Region] -= trial.Amount
			f.load[trial.Region] += trial.Amount
			f.x[c] = append(slices.Clip(f.x[c]), trial)
		}
	}
}
