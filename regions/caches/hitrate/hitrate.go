// Package hitrate measures how much of each model's recent prompts the engines found in their prefix caches.
package hitrate

import (
	"maps"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Tracker sums what engines report, in their metrics or in responses. The zero value is ready for concurrent use.
type Tracker struct {
	mu      sync.Mutex
	windows map[source]window
}

// A source is the responses of one pod or, without a pod, the metrics of all pods.
type source struct {
	model core.ModelName
	pod   core.PodID
}

// AddScraped records the growth of a pod's counters.
func (m *Tracker) AddScraped(now time.Time, model core.ModelName, t Tokens) {
	m.add(now, source{model: model}, t)
}

// AddResponse records the usage in a pod's response.
func (m *Tracker) AddResponse(now time.Time, model core.ModelName, pod core.PodID, t Tokens) {
	m.add(now, source{model: model, pod: pod}, t)
}

func (m *Tracker) add(now time.Time, from source, t Tokens) {
	if t == (Tokens{}) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.windows == nil {
		m.windows = map[source]window{}
	}
	m.windows[from] = m.windows[from].add(now, t)
}

// Recent returns the tokens of each model whose hit rate is known, and forgets idle sources.
//
// Metrics replace responses, which would count the same prompts again. A pod's responses count only if one has had
// cached tokens, because a pod that does not report them looks like one without hits.
func (m *Tracker) Recent(now time.Time) map[core.ModelName]Tokens {
	m.mu.Lock()
	defer m.mu.Unlock()
	scraped := map[core.ModelName]Tokens{}
	all := map[core.ModelName]Tokens{}
	for from, w := range m.windows {
		switch sum := w.trim(now).sum(); {
		case sum.Prompt == 0:
			delete(m.windows, from)
		case from.pod == "":
			scraped[from.model] = sum
		case sum.Cached > 0:
			all[from.model] = all[from.model].plus(sum)
		}
	}
	maps.Copy(all, scraped)
	return all
}
