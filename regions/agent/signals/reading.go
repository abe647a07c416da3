package signals

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// staleAfter is the age at which scraped metrics are dropped. It tolerates two
// failed scrapes of an idle pod.
const staleAfter = 15 * time.Second

// maxBlocks caps the size of a cache that a pod reports in blocks. It is far above any real one.
const maxBlocks = 1 << 24

// Reading is the latest data on one model on one pod, for metrics and the admin
// API.
type Reading struct {
	Facts core.Facts
	// Age is the time since the last successful scrape, or -1 if there was none.
	Age time.Duration
	// Slots is the effective slot count. Learned is the estimate, or 0 if there is
	// none.
	Slots, Learned int
	// Full is the KV cache utilization, or -1 if unknown.
	Full core.Permille
	// Pending is the length of Triton's queue. Wait is the mean queue time of
	// the requests served between the last two scrapes. Each is -1 if unknown.
	Pending int64
	Wait    core.Micros
}

// SlotsSource names the origin of the slot count.
func (r *Reading) SlotsSource() string {
	if r.Facts.Source == 0 {
		return "assumed"
	}
	return r.Facts.Source.String()
}

// Reading returns the latest data for a pod and model, or false if either is
// unknown.
func (s *Signals) Reading(pod core.PodID, model core.ModelName) (Reading, bool) {
	w := s.find(pod)
	if w == nil {
		return Reading{}, false
	}
	now := s.options.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.models[model]
	if m == nil {
		return Reading{}, false
	}
	return s.readingLocked(w, model, m, now), true
}

// KVUsage returns [Reading.Full] for each pod and model for which it is known.
func (s *Signals) KVUsage() map[core.BackendID]core.Permille {
	s.mu.Lock()
	watches := s.watches // SetPods replaces the map, and never changes it
	s.mu.Unlock()
	now, all := s.options.Now(), map[core.BackendID]core.Permille{}
	for id, w := range watches {
		w.mu.Lock()
		if w.hasKV || w.reportsKV {
			for name, m := range w.models {
				if full, at := w.kvUsageLocked(name, m); full >= 0 && now.Sub(at) <= staleAfter {
					all[core.BackendID{Pod: id, Model: name}] = full
				}
			}
		}
		w.mu.Unlock()
	}
	return all
}

func (s *Signals) readingLocked(w *watch, name core.ModelName, m *model, now time.Time) Reading {
	r := Reading{Facts: w.factsLocked(name, m), Age: -1, Slots: s.options.Slots, Full: -1, Pending: -1, Wait: -1}
	if r.Facts.Slots > 0 {
		r.Slots = r.Facts.Slots
	}
	if n := s.options.Capacity(w.pod.ID, name); n > 0 && n != r.Slots {
		r.Slots, r.Learned, r.Facts.Source = n, n, core.SlotsLearned
	}
	if s.options.RouterSlots != nil {
		if n, source := s.options.RouterSlots(w.pod.ID, name); n > 0 {
			r.Slots, r.Facts.Source = n, source
		}
	}
	full, at := w.kvUsageLocked(name, m)
	if now.Sub(at) <= staleAfter {
		r.Full = full
	}
	if w.at.IsZero() {
		return r
	}
	r.Age = max(0, now.Sub(w.at))
	if r.Age <= staleAfter {
		r.Pending, r.Wait = w.modelMetricsLocked(name).Pending, m.wait
	}
	return r
}

// factsLocked builds the facts for a model. Its slots are the lower of the configured and the reported
// count, or 0 without either.
func (w *watch) factsLocked(name core.ModelName, m *model) core.Facts {
	f := core.Facts{Fingerprint: m.fingerprint, Waiting: -1, Active: -1, At: w.at}
	f.Batch, f.Engine, f.Sequences = m.layout.Batch, m.layout.Engine, m.layout.Sequences
	f.OwnQueue = m.layout.OwnQueue
	if llm := w.engineLocked(name); llm != "" && f.Engine != "" {
		f.Batch = 0
		if !hasEngineMetrics(w.page.Models[f.Engine]) { // otherwise the model is another name of that one
			f.Engine = llm
		}
	}
	if m.kvReported.After(w.at) {
		f.At = m.kvReported
	}
	switch {
	case m.reported > 0 && (m.configured == 0 || m.reported <= m.configured):
		f.Slots, f.Source = m.reported, core.SlotsReported
	case m.configured > 0:
		f.Slots, f.Source = m.configured, core.SlotsConfigured
	}
	if kv := w.modelMetricsLocked(name).KV; kv != nil {
		perBlock := min(kv.PerBlock, maxReported)
		f.CacheTokens = kv.PrefixTokens + min(kv.Max, maxBlocks)*perBlock
		f.CacheBlock = kv.PrefixBlock
		f.CacheOff = kv.PrefixOff
		f.CacheQueries = kv.Queries
		f.CacheHits = kv.Hits + uint64(kv.Reused)*uint64(perBlock)
	}
	// Facts has a single timestamp, so omit data that is much older than f.At.
	if full, at := w.kvUsageLocked(name, m); full > 0 && f.At.Sub(at) <= staleAfter {
		f.KV = full
	}
	if w.at.IsZero() || f.At.Sub(w.at) > staleAfter {
		return f
	}
	reported := w.modelMetricsLocked(name)
	if reported.Tokens != nil {
		f.Generated = reported.Tokens.Generated
	}
	if b := reported.Batch; b != nil {
		f.Waiting, f.Active = int(min(b.Waiting, maxReported)), int(min(b.Active, maxReported))
		f.Generated, f.Open = b.Generated, int(min(b.Open, maxReported))
		if f.Active > 0 && f.Waiting > 0 {
			f.Active = max(0, f.Active-f.Waiting) // Batch.Active includes the waiting requests
		}
	}
	// Triton's queue length is meaningful only for a model that has been seen to
	// use that queue.
	if m.queues {
		f.Waiting = max(f.Waiting, int(min(reported.Pending, maxReported)))
	}
	return f
}

// kvUsageLocked returns the latest KV cache utilization and its time, or -1 if
// never reported.
func (w *watch) kvUsageLocked(name core.ModelName, m *model) (core.Permille, time.Time) {
	if full, known := w.modelMetricsLocked(name).KV.Full(); known && !w.at.Before(m.kvReported) {
		return full, w.at
	}
	if m.kvReported.IsZero() {
		return -1, time.Time{}
	}
	return m.kvUsage, m.kvReported
}

// reportsBusyLocked reports whether the pod's own metrics show any requests.
func (w *watch) reportsBusyLocked() bool {
	for _, m := range w.page.Models {
		if m.Pending > 0 || m.Batch != nil && m.Batch.Active > 0 {
			return true
		}
	}
	return false
}
