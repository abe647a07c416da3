package peaks

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// A book keeps the minutes of this hour and the last, each hour's busiest for hoursKeptFor, and then each day's. An operator can so
// leave out a flood without losing its day.
const (
	minutesKeptFor = 2 * time.Hour
	hoursKeptFor   = 8 * day
)

// Period is a span of time.
type Period struct{ From, To time.Time }

// touches reports whether any of the minute that ends at the given time lies in the period.
func (p Period) touches(end time.Time) bool {
	return end.After(p.From) && end.Add(-window).Before(p.To)
}

// periodOf returns the period for which a minute stands.
func periodOf(now, at time.Time) Period {
	length := time.Minute
	switch {
	case now.Sub(at.Truncate(day)) > hoursKeptFor+day:
		length = day
	case now.Sub(at.Truncate(time.Hour)) > minutesKeptFor:
		length = time.Hour
	}
	return Period{at.Truncate(length), at.Truncate(length).Add(length)}
}

// NotePeaks records the last minute of each model, and reports whether any is the busiest of its hour.
func (b *Book) NotePeaks(now time.Time, clients func(core.ModelName) []Place) (found bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.meter.steps) < int(window/Step) || b.gameDay.touches(now) {
		return false
	}
	for name, m := range b.kept.Models {
		peak := b.lastMinuteLocked(now, name)
		if peak.work() == 0 {
			continue
		}
		thisHour := m.Minutes[firstFrom(m.Minutes, now.Truncate(time.Hour)):]
		isBusiest := !slices.ContainsFunc(thisHour, func(p Peak) bool { return p.work() >= peak.work() })
		if isBusiest || now.Sub(m.located) >= window {
			m.places = clients(name)
			m.located = now
		}
		peak.Places = m.places
		m.Minutes = append(m.Minutes, peak)
		recent := firstFrom(m.Minutes, now.Truncate(time.Hour).Add(-minutesKeptFor)) // the rest is thinned once a day
		m.Minutes = append(m.Minutes[:recent], thin(now, m.Minutes[recent:])...)
		found = found || isBusiest
	}
	return found
}

func (b *Book) lastMinuteLocked(now time.Time, name core.ModelName) Peak {
	m := b.kept.Models[name]
	byRegion, rate := b.meter.rates(name)
	peak := Peak{
		At: now.UTC(), Rate: rate / (1 - m.Shape.Unserved), Shape: m.Shape,
		Keys: m.keys, Mix: m.mix, ContextTokens: b.meter.contexts(name),
	}
	if b.meter.hadBatchWork(name) && m.hasKeys { // the counters only estimate how many completions were batch work
		peak.Rate = min(peak.Rate, sumOf(m.keys).Rate)
	}
	for _, p := range b.statedPoolsLocked(name) {
		if served := byRegion[core.RegionID(p.Region)]; served > 0 {
			peak.Regions = append(peak.Regions, Part{p.Region, p.Pods, served})
		}
	}
	return peak
}

// thin reduces the minutes of each period to those that can become a peak. It reuses the memory of all.
func thin(now time.Time, all []Peak) []Peak {
	slices.SortStableFunc(all, func(a, b Peak) int { return a.At.Compare(b.At) })
	kept := all[:0]
	for len(all) > 0 {
		end := max(1, firstFrom(all, periodOf(now, all[0].At).To))
		for _, i := range candidates(all[:end]) {
			kept = append(kept, all[i])
		}
		all = all[end:]
	}
	return kept
}

// firstFrom returns the index of the first of the sorted minutes that ends at or after a time.
func firstFrom(all []Peak, from time.Time) int {
	return sort.Search(len(all), func(i int) bool { return !all[i].At.Before(from) })
}

// candidates returns the sorted indices of the busiest minute, the busiest without that minute's largest key, and the one
// with the most contexts.
func candidates(minutes []Peak) []int {
	if len(minutes) == 1 {
		return []int{0}
	}
	const clearly = 1.05
	best := 0
	highest := func(margin float64, measure func(*Peak) float64) int {
		at := best
		most := margin * measure(&minutes[best])
		for i := range minutes {
			if value := measure(&minutes[i]); value > most {
				at = i
				most = value
			}
		}
		return at
	}
	best = highest(1, (*Peak).work)
	out := []int{best, highest(clearly, func(p *Peak) float64 { return p.ContextTokens })}
	if keys := minutes[best].Keys; len(keys) > 0 {
		out = append(out, highest(clearly, func(p *Peak) float64 { return new(p.without([]string{keys[0].Key})).work() }))
	}
	slices.Sort(out)
	return slices.Compact(out)
}

func byWork(a, b Peak) int { return cmp.Compare(a.work(), b.work()) }
