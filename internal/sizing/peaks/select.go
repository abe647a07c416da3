package peaks

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
)

// listedDays is the number of a model's busiest days in a report.
const listedDays = 3

// Exclusion is load that the operator does not count as real users'.
type Exclusion struct {
	Keys  []string
	Times []Period
}

// Report returns each model's highest peak from the day of since on, in UTC, without the excluded load.
func (b *Book) Report(since time.Time, x Exclusion) Report {
	b.mu.Lock()
	defer b.mu.Unlock()
	first := since.Truncate(day)
	out := Report{Since: b.kept.Since}
	for start, seconds := range b.kept.Seconds {
		if start >= first.Unix() {
			out.Hours += seconds / time.Hour.Seconds()
		}
	}
	var mixes map[core.ModelName][]requirements.Minute
	out.Models, mixes, out.Excluded = b.peaksLocked(since, x)
	var recorded []Peak
	for _, m := range b.kept.Models {
		recorded = append(recorded, m.minutesFrom(first)...)
	}
	out.Warnings = x.describe(b.meter.at, recorded)
	if b.isFull {
		out.Warnings = append(out.Warnings, "more models are in use than the director records peaks for")
	}
	b.addUsesLocked(&out, since, mixes)
	return out
}

// peaksLocked returns the sorted models that have a peak from the day of since on, the uses of all their minutes, and the
// models of which nothing remains after the exclusion.
func (b *Book) peaksLocked(since time.Time, x Exclusion) (models []Model, mixes map[core.ModelName][]requirements.Minute, excluded []string) {
	models = []Model{}
	mixes = map[core.ModelName][]requirements.Minute{}
	for _, name := range slices.Sorted(maps.Keys(b.kept.Models)) {
		all := b.kept.Models[name].minutesFrom(since.Truncate(day))
		minutes := x.apply(all)
		if len(minutes) == 0 {
			if len(all) > 0 {
				excluded = append(excluded, string(name))
			}
			continue
		}
		m := modelOf(name, minutes)
		m.Pools = b.poolsLocked(name, m.Peak.Shape)
		m.RateNow = b.meter.current(name)
		models = append(models, m)
		for i := range minutes {
			mixes[name] = append(mixes[name], requirements.Minute{Size: minutes[i].work() / m.Peak.work(), Mix: minutes[i].Mix})
		}
	}
	b.divideLocked(models)
	return models, mixes, excluded
}

func (m *modelRecord) minutesFrom(first time.Time) []Peak {
	return m.Minutes[firstFrom(m.Minutes, first):]
}

// apply returns what remains of a model's minutes.
func (x Exclusion) apply(all []Peak) (out []Peak) {
	hasKey := slices.ContainsFunc(all, func(p Peak) bool { return slices.ContainsFunc(x.Keys, p.has) })
	for _, p := range all {
		if hasKey {
			p = p.without(x.Keys)
		}
		if p.work() > 0 && !slices.ContainsFunc(x.Times, func(t Period) bool { return t.touches(p.At) }) {
			out = append(out, p)
		}
	}
	return out
}

// describe says what the exclusion has left out of the recorded minutes.
func (x Exclusion) describe(now time.Time, recorded []Peak) (out []string) {
	for _, key := range x.Keys {
		if slices.ContainsFunc(recorded, func(p Peak) bool { return p.has(key) }) {
			out = append(out, fmt.Sprintf("the requests of the key %s are left out of the peaks", key))
		} else {
			out = append(out, fmt.Sprintf("nothing is left out for the key %s, which is not among the main keys of any recorded minute", key))
		}
	}
	for _, asked := range x.Times {
		effective := asked
		isUsed := false
		for i := range recorded {
			if !asked.touches(recorded[i].At) {
				continue
			}
			isUsed = true
			whole := periodOf(now, recorded[i].At) // its other minutes were not kept
			effective.From = slices.MinFunc([]time.Time{effective.From, whole.From}, time.Time.Compare)
			effective.To = slices.MaxFunc([]time.Time{effective.To, whole.To}, time.Time.Compare)
		}
		span := fmt.Sprintf("the time from %s to %s", effective.From.UTC().Format(time.RFC3339), effective.To.UTC().Format(time.RFC3339))
		if isUsed {
			out = append(out, span+" is left out of the peaks")
		} else {
			out = append(out, "nothing is left out for "+span+", which has no recorded minute")
		}
	}
	return out
}

// modelOf summarizes a model's minutes, and sorts them.
func modelOf(name core.ModelName, minutes []Peak) Model {
	slices.SortStableFunc(minutes, func(a, b Peak) int { return byWork(b, a) })
	m := Model{Name: string(name), Peak: minutes[0]}
	var latencies []usage.Duration
	for i := range minutes {
		p := &minutes[i]
		m.ContextTokens = max(m.ContextTokens, p.ContextTokens)
		isListed := slices.ContainsFunc(m.Days, func(d Day) bool { return d.At.Truncate(day).Equal(p.At.Truncate(day)) })
		if !isListed && len(m.Days) < listedDays {
			m.Days = append(m.Days, Day{p.At, p.Rate, p.Keys})
		}
		if !p.isReduced {
			longer := max(1, m.Peak.Prompt.Mean/max(1, p.Prompt.Mean), (1-m.Peak.Streams)*m.Peak.Answer.Mean/max(1, p.Answer.Mean))
			latencies = append(latencies, usage.Duration(longer*float64(p.Tail())))
		}
	}
	if len(latencies) == 0 {
		return m
	}
	m.UsualTail = percentile(latencies, 50)
	if m.ContextTokens > 0 { // only about every second minute has a turn that misses the cache
		m.UsualTail = percentile(latencies, 75)
	}
	if m.Peak.isReduced { // the load that was left out has slowed the rest
		m.Peak.Unqueued = min(m.Peak.Unqueued, m.UsualTail)
		m.Peak.Slowest = min(m.Peak.Slowest, m.UsualTail)
	}
	return m
}
