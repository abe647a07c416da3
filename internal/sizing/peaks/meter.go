package peaks

import (
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// Step is the interval at which a [Book] wants statuses.
	Step = 5 * time.Second
	// window is the length of a peak.
	window = time.Minute
	// maxStatusAge is the age at which a status no longer describes its region's load.
	maxStatusAge = 5 * time.Second
)

// meter turns the agents' counters into rates. It counts completions and the growth of the backlog, because a request that
// spills over arrives twice, and because a queue that drains is no demand.
type meter struct {
	at       time.Time
	counters map[counterKey]counter
	steps    []step // of the last window
}

type counterKey struct {
	agent core.AgentID
	epoch uint64
	model core.ModelName
}

type counter struct{ completed, open, inFlight, low float64 }

type step struct {
	seconds   float64
	requests  map[core.ModelName]map[core.RegionID]float64
	contexts  map[core.ModelName]float64 // tokens
	batchWork map[core.ModelName]bool
}

// hasOwnPods reports whether a status counts requests that no other does.
func hasOwnPods(m *core.ModelStatus) bool { return m.AliasOf == "" && m.Follows == "" }

// sample adds a step, and returns its length.
func (m *meter) sample(now time.Time, s core.Snapshot) time.Duration {
	passed := now.Sub(m.at)
	next := step{passed.Seconds(), map[core.ModelName]map[core.RegionID]float64{}, contextsOf(now, s), map[core.ModelName]bool{}}
	counters := make(map[counterKey]counter, len(m.counters))
	for _, r := range s.Reports {
		for i := range r.Status.Models {
			status := &r.Status.Models[i]
			if r.Age(now) > maxStatusAge || !hasOwnPods(status) {
				continue
			}
			key := counterKey{r.Status.Agent, r.Status.Epoch, status.Name}
			c := counter{completed: float64(status.Completions), inFlight: float64(status.InFlight), low: float64(status.LowInFlight)}
			c.open = c.inFlight - c.low + float64(status.Queued) - float64(status.LowQueued)
			counters[key] = c
			if old, known := m.counters[key]; known && c != old {
				if next.requests[key.model] == nil {
					next.requests[key.model] = map[core.RegionID]float64{}
				}
				lowShare := min(1, (c.low+old.low)/max(1, c.inFlight+old.inFlight))
				next.batchWork[key.model] = next.batchWork[key.model] || lowShare > 0
				next.requests[key.model][r.Status.Region] += max(0, c.completed-old.completed)*(1-lowShare) + c.open - old.open
			}
		}
	}
	isContinuous := len(m.counters) > 0 && passed > 0 && passed < window
	m.at = now
	m.counters = counters
	if !isContinuous {
		m.steps = nil
		return 0
	}
	m.steps = append(m.steps, next)
	m.steps = m.steps[max(0, len(m.steps)-int(window/Step)):]
	return passed
}

func contextsOf(now time.Time, s core.Snapshot) map[core.ModelName]float64 {
	out := map[core.ModelName]float64{}
	for _, r := range s.Regions() {
		for i := range r.Models {
			if m := &r.Models[i]; m.ContextTokens > m.LowContextTokens && hasOwnPods(m) && now.Sub(r.Heard) <= maxStatusAge {
				out[m.Name] += float64(m.ContextTokens - m.LowContextTokens)
			}
		}
	}
	return out
}

// contexts returns the mean tokens that a model's conversations have needed in the last window.
func (m *meter) contexts(model core.ModelName) (tokens float64) {
	for _, s := range m.steps {
		tokens += s.contexts[model] / float64(len(m.steps))
	}
	return math.Round(tokens)
}

func (m *meter) hadBatchWork(model core.ModelName) bool {
	return slices.ContainsFunc(m.steps, func(s step) bool { return s.batchWork[model] })
}

// rates returns a model's requests per second in the last window, by region and in all.
func (m *meter) rates(model core.ModelName) (byRegion map[core.RegionID]float64, total float64) {
	var seconds float64
	for _, s := range m.steps {
		seconds += s.seconds
	}
	byRegion = map[core.RegionID]float64{}
	for _, s := range m.steps {
		for region, requests := range s.requests[model] {
			byRegion[region] += requests / seconds
			total += requests / seconds
		}
	}
	return byRegion, max(0, total)
}

// current returns a model's rate since it last changed by more than chance explains, within the window.
func (m *meter) current(model core.ModelName) float64 {
	_, rate := m.rates(model)
	steps := m.steps
	for { // the clearest change may be the start of a pause that has ended since
		first, since := clearestChange(steps, model, rate)
		if first == 0 {
			return rate
		}
		steps = steps[first:]
		rate = since
	}
}

// clearestChange returns the step from which a model's rate differs most clearly from its mean, or 0, and the rate since then.
func clearestChange(steps []step, model core.ModelName, mean float64) (first int, rate float64) {
	const deviations = 3
	clearest := float64(deviations)
	var requests, seconds float64
	for i, s := range slices.Backward(steps) {
		seconds += s.seconds
		for _, count := range s.requests[model] {
			requests += count
		}
		expected := mean * seconds
		if change := math.Abs(requests-expected) / math.Sqrt(max(1, expected)); change > clearest {
			clearest = change
			first = i
			rate = max(0, requests/seconds)
		}
	}
	return first, rate
}
