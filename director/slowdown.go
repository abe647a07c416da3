package director

import (
	"cmp"
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// slowdowns returns, by region, the delay that plans add to its RTT because its pods are slower than another region's. Agents
// publish a new speed only after a clear change, so the result is steady.
func (p *planner) slowdowns(m core.ModelName) []core.Micros {
	var references []*core.ModelStatus
	for i := range p.regions {
		ms := p.regions[i].Model(m)
		if ms != nil && tier(p.places[i].Verdict, ms.Pods.Taking() > 0) == Fit && ms.Failing < core.Whole {
			references = append(references, ms)
		}
	}
	out := make([]core.Micros, len(p.regions))
	for i := range p.regions {
		if ms := p.regions[i].Model(m); ms != nil {
			first := slowdown(ms, references, func(s *core.ModelStatus) core.Speed { return s.StartSpeed }, 1, firstTokenDelay)
			whole := slowdown(ms, references, func(s *core.ModelStatus) core.Speed { return s.Speed }, olderGPUs, durationDelay)
			out[i] = min(max(first, whole), maxWait)
		}
	}
	return out
}

// slowdown returns the delay to add to a region's RTT for one measure of speed. references are the healthy regions, which may
// include this one. With two or more others to compare with, a delay over maxUnconfirmed needs a second comparison to confirm it.
//
// A comparison counts only if finished requests prove that the pods take over proof times as long. First tokens alone prove
// nothing, because cache misses, grammars and hidden reasoning delay them too.
func slowdown(
	ms *core.ModelStatus, references []*core.ModelStatus, speedOf func(*core.ModelStatus) core.Speed, proof float64, delay delayRule,
) core.Micros {
	own, sinceUsual := speedOf(ms), 1.0
	if ms.Speed.SinceUsual() > proof {
		sinceUsual = own.SinceUsual()
	}
	var most, second core.Micros
	compared := 0
	for _, other := range references {
		if theirs := speedOf(other); other != ms && theirs.IsKnown() {
			compared++
			if ms.Speed.Slowdown(other.Speed) > proof {
				extra := delay(own.Took, own.LikelySlowdown(theirs), ignoredSlowdown)
				most, second = max(most, extra), max(second, min(most, extra))
			}
		}
	}
	switch compared {
	case 0:
		return delay(own.Took, sinceUsual, ignoredChange)
	case 1:
		return most
	default: // being slower than it used to be confirms a region's slowdown as well as a third region would
		return min(most, max(second, delay(own.Took, sinceUsual, ignoredSlowdown), maxUnconfirmed))
	}
}

// delayRule returns the delay that routing charges a region whose requests take factor times as long as elsewhere. It returns 0
// for a delay of up to ignored.
type delayRule func(took core.Micros, factor float64, ignored core.Micros) core.Micros

func firstTokenDelay(took core.Micros, factor float64, ignored core.Micros) core.Micros {
	extra := float64(took) * (1 - 1/factor)
	if extra <= float64(ignored) || factor <= equalTTFT {
		return 0
	}
	return core.Micros(math.Round(extra * min(1, (factor-equalTTFT)/(slowTTFT-equalTTFT))))
}

func durationDelay(took core.Micros, factor float64, ignored core.Micros) core.Micros {
	if extra := core.Micros(float64(took)*(1-olderGPUs/factor)) / durationPart; extra > ignored {
		return extra
	}
	return 0
}

// slowdownsOf returns each region's slowdown, or nil if no region has one.
func slowdownsOf(all []Supply) []core.Micros {
	if !slices.ContainsFunc(all, func(have Supply) bool { return have.Slowdown > 0 }) {
		return nil
	}
	out := make([]core.Micros, len(all))
	for i, have := range all {
		out[i] = have.Slowdown
	}
	return out
}

// withSlowdowns returns the RTTs of each cell and region plus the region's slowdown.
func withSlowdowns(rtt [][]core.Micros, slowdowns []core.Micros) [][]core.Micros {
	out := make([][]core.Micros, len(rtt))
	for c := range rtt {
		out[c] = slices.Clone(rtt[c])
		for r, extra := range slowdowns {
			out[c][r] += extra
		}
	}
	return out
}

// keepTrials leaves one in [trialOneIn] of a slow region's clients there, so that their requests show when it is fast again. home
// is each cell's split by distance alone. These trials ignore the region's capacity, whose estimate may be as outdated as its
// speed.
func (f *flow) keepTrials(home [][]part, slowdowns []core.Micros) {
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
