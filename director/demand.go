package director

import (
	"math"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Sane reports whether all counts are non-negative and all host shares are at most 100%.
func (d Demand) Sane() bool {
	ok := true
	for _, n := range d.Mix {
		ok = ok && n >= 0
	}
	for _, byModel := range []map[core.ModelName]map[core.CellID]int64{d.Cells, d.Uses} {
		for _, cells := range byModel {
			for _, n := range cells {
				ok = ok && n >= 0
			}
		}
	}
	for _, part := range d.Hosts {
		ok = ok && part >= 0 && part <= million
	}
	return ok
}

// priorDecisions is the weight, in routing decisions, of the population prior: the assumption that
// demand is proportional to population. The prior gives every cell some demand when there is no traffic. After a
// few hundred decisions, observed demand dominates.
const priorDecisions = 20

// spread divides a model's total load among cells by observed demand plus the population prior. Every cell gets at
// least one milli-slot, so that it is always assigned a region.
func (d Demand) spread(model core.ModelName, cells []core.Cell, total core.MilliSlots) []microSlots {
	var people int64
	for _, c := range cells {
		people += c.Weight
	}
	people = max(1, people)
	measured := d.Cells[model]
	// Weights are in millionths of a decision, so small countries do not round to zero.
	const unit = 1_000_000
	weights := make([]int64, len(cells))
	most := math.MaxInt64 / unit / int64(len(cells)+priorDecisions) // keeps forged counts from overflowing the sum
	var sum int64
	for i, c := range cells {
		weights[i] = min(measured[c.ID], most)*unit + mulDiv(c.Weight, priorDecisions*unit, people)
		sum += weights[i]
	}
	out := make([]microSlots, len(cells))
	for i, w := range weights {
		out[i] = max(micro(1), microSlots(mulDiv(int64(micro(total)), w, max(1, sum))))
	}
	return out
}

// minMixSamples is the number of requests needed before the per-model request counts (Demand.Mix) decide which models
// are common. With fewer, a model's share of 10% is uncertain by 6 percentage points or more.
const minMixSamples = 100

// A model becomes common ([Shared.Common]) when its share of requests reaches commonAbove, and stays common until the
// share falls below commonBelow.
const (
	commonAbove core.Permille = 120
	commonBelow core.Permille = 80
)

// common returns, sorted, the models that have a large share of requests; see commonAbove. With too few samples it
// returns the previous list, before.
func (d Demand) common(before []core.ModelName) []core.ModelName {
	var total int64
	for _, n := range d.Mix {
		total += n
	}
	if total < minMixSamples {
		return before
	}
	var out []core.ModelName
	for m, n := range d.Mix {
		bar := commonAbove
		if slices.Contains(before, m) {
			bar = commonBelow
		}
		if mulDiv(n, int64(core.Whole), total) >= int64(bar) {
			out = append(out, m)
		}
	}
	slices.Sort(out)
	return out
}
