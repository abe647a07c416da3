package roster

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// idleAfter is how long a model counts as in use after its last request.
	idleAfter = 10 * time.Minute
	// rankEvery is the interval at which busier models can take the places of others. Each change makes directors plan.
	rankEvery = 15 * time.Second
	// lead is how many times busier a model must be to take another's place.
	lead = 2
)

// busiest selects up to fewModels of the models in use. A free place is taken at once. The zero value is ready to use.
type busiest struct {
	used   map[core.ModelName]use
	ranked time.Time
}

// use is what is known of a model that has had requests.
type use struct {
	arrivals uint64
	last     time.Time // of a request
	load     uint64    // sum of the samples, halved at each ranking
	selected bool
}

func (u *use) weight() uint64 {
	if u.selected {
		return lead * u.load
	}
	return u.load
}

// update takes a sample of the models.
func (b *busiest) update(now time.Time, models []core.ModelStatus) {
	used := make(map[core.ModelName]use, len(b.used))
	var active []core.ModelName
	for i := range models {
		m := &models[i]
		u, load := b.used[m.Name], uint64(m.InFlight)+uint64(m.Queued)
		if load > 0 || m.Arrivals != u.arrivals {
			u.arrivals, u.last, u.load = m.Arrivals, now, u.load+max(1, load)
		}
		if u.last.IsZero() {
			continue
		}
		if now.Sub(u.last) < idleAfter {
			active = append(active, m.Name)
		} else {
			u.selected = false
		}
		used[m.Name] = u
	}
	b.used = used
	b.choose(now, active)
}

// choose selects among the active models.
func (b *busiest) choose(now time.Time, active []core.ModelName) {
	due := now.Sub(b.ranked) >= rankEvery
	slices.SortStableFunc(active, func(first, second core.ModelName) int {
		x, y := b.used[first], b.used[second]
		byWeight, bySelection := cmp.Compare(y.weight(), x.weight()), compareBools(y.selected, x.selected)
		if due {
			return cmp.Or(byWeight, bySelection)
		}
		return cmp.Or(bySelection, byWeight)
	})
	for i, name := range active {
		u := b.used[name]
		if u.selected = i < fewModels; due {
			u.load /= 2
		}
		b.used[name] = u
	}
	if due {
		b.ranked = now
	}
}

func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	default:
		return -1
	}
}

func (b *busiest) has(name core.ModelName) bool { return b.used[name].selected }

// IsCrowded reports whether a region with these entries may have followers that are in use.
func IsCrowded(entries []core.ModelStatus) bool {
	used := 0
	for i := range entries {
		if entries[i].Arrivals > 0 {
			used++
		}
	}
	return used >= fewModels
}
