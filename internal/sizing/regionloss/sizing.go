package regionloss

import (
	"cmp"
	"math"
	"slices"
)

// share is a load that only some regions may serve.
type share struct {
	regions []int // sorted
	load    float64
}

// Demand is the load of one model.
type Demand struct {
	// Pod is the capacity of a pod, or 0 if unknown. A load is not spread in shares much smaller than that, because
	// each share takes a whole pod.
	Pod    float64
	groups []share // fewest regions first
}

// Add adds a load that only the given regions, which must be sorted, may serve.
func (d *Demand) Add(regions []int, load float64) {
	at, found := slices.BinarySearchFunc(d.groups, regions, func(g share, regions []int) int {
		return cmp.Or(cmp.Compare(len(g.regions), len(regions)), slices.Compare(g.regions, regions))
	})
	if !found {
		d.groups = slices.Insert(d.groups, at, share{regions: regions})
	}
	d.groups[at].load += load
}

// Size raises the given capacities until the load fits after every loss, and returns the result. Only the regions for
// which grows is true are raised. The second result is the most load that a loss still leaves without capacity.
//
// A load that is restricted to one region is left out of that region's loss, since no capacity elsewhere would help.
func (d *Demand) Size(capacity []float64, grows func(region int) bool) (sized []float64, shortfall float64) {
	f := fleet{capacity: slices.Clone(capacity), used: make([]float64, len(capacity))}
	all := make([]int, len(capacity))
	for r := range all {
		all[r] = r
	}
	// Restricted loads are sized first, so that the others can use the spare capacity that they need anyway.
	for _, g := range d.groups {
		growing := slices.DeleteFunc(f.largestFirst(g.regions), func(r int) bool { return !grows(r) })
		f.groups = append(f.groups, group{g, growing[:min(len(growing), d.mostRegions(g.load))]})
		shortfall = 0
		for _, lost := range f.largestFirst(all) {
			shortfall = max(shortfall, f.lose(lost))
		}
	}
	return f.capacity, shortfall
}

// Unplaced returns the load that does not fit in the given capacities. It leaves out load that has no region.
func (d *Demand) Unplaced(capacity []float64) float64 {
	none := len(capacity) // a further, empty region is the one to lose
	f := fleet{capacity: append(slices.Clone(capacity), 0), used: make([]float64, none+1)}
	for _, g := range d.groups {
		f.groups = append(f.groups, group{share: g})
	}
	return f.lose(none)
}

// mostRegions returns how many regions may grow for a load: one for each pod that it fills, and one to lose.
func (d *Demand) mostRegions(load float64) int {
	if d.Pod <= 0 {
		return math.MaxInt
	}
	return 1 + max(1, int(math.Ceil(load/d.Pod)))
}

// fleet is the working state of [Demand.Size].
type fleet struct {
	capacity, used []float64 // by region
	groups         []group
}

type group struct {
	share
	growing []int // the regions that may be raised for this load
}

// survivors returns the number of the group's regions that a loss leaves.
func (g *group) survivors(lost int) int {
	if _, has := slices.BinarySearch(g.regions, lost); has {
		return len(g.regions) - 1
	}
	return len(g.regions)
}

func (f *fleet) largestFirst(regions []int) []int {
	out := slices.Clone(regions)
	slices.SortStableFunc(out, func(a, b int) int { return cmp.Compare(f.capacity[b], f.capacity[a]) })
	return out
}

// lose places all loads without one region, those with the fewest choices first. It raises capacity where needed, and
// returns the load that does not fit.
func (f *fleet) lose(lost int) (unplaced float64) {
	clear(f.used)
	f.used[lost] = f.capacity[lost]
	slices.SortStableFunc(f.groups, func(a, b group) int { return cmp.Compare(a.survivors(lost), b.survivors(lost)) })
	for _, g := range f.groups {
		if g.survivors(lost) == 0 {
			continue
		}
		spare := f.spare(g.regions)
		if spare < g.load {
			f.raise(slices.DeleteFunc(slices.Clone(g.growing), func(r int) bool { return r == lost }), g.load-spare)
			spare = f.spare(g.regions)
		}
		unplaced += max(0, g.load-spare)
		if spare > 0 {
			for _, r := range g.regions {
				f.used[r] += (f.capacity[r] - f.used[r]) * min(1, g.load/spare)
			}
		}
	}
	return unplaced
}

func (f *fleet) spare(regions []int) (sum float64) {
	for _, r := range regions {
		sum += f.capacity[r] - f.used[r]
	}
	return sum
}

// raise adds an amount of capacity by bringing the smallest of the regions up to a common level.
func (f *fleet) raise(regions []int, amount float64) {
	slices.SortFunc(regions, func(a, b int) int { return cmp.Compare(f.capacity[a], f.capacity[b]) })
	total, level := amount, math.Inf(1)
	for i, r := range regions {
		if f.capacity[r] >= level {
			break
		}
		total += f.capacity[r]
		level = total / float64(i+1)
	}
	for _, r := range regions {
		f.capacity[r] = max(f.capacity[r], level)
	}
}
