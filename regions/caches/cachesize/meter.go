package cachesize

import (
	"math"
	"time"
)

// Counters are an engine's totals of prompt tokens. Queries is 0 if the engine counts only its hits.
type Counters struct{ Queries, Hits uint64 }

// Estimator follows one pod's cache. The zero value measures nothing until it is given an estimate. A nil Meter ignores prompts.
type Estimator struct {
	// Estimate gets the evidence.
	Estimate *Estimate

	recency  recency
	pending  pending
	counters Counters
	counting bool // the counters have been read since the engine started
	reports  bool // responses state their cached tokens, which tells the hits of each prompt better than the counters do
}

func (m *Estimator) isOn() bool { return m != nil && m.Estimate != nil }

// Send records that the pod is sent a long prompt.
func (m *Estimator) Send(sender uint32, p Prompt) {
	if !m.isOn() {
		return
	}
	if m.counting {
		w := m.Estimate.current()
		parts := m.recency.reusesOf(p.Blocks)
		reused := w.add(sender, p.TokensIn(len(p.Blocks)), parts)
		m.pending.add(pendingPrompt{lastBlock: p.Blocks[len(p.Blocks)-1], parts: parts, isOpen: true, awaitsReport: m.reports})
		if !m.reports {
			m.pending.place(&w.tested, reused)
		}
	}
	m.recency.add(p, true, m.Estimate.horizon())
}

// SendShort records that the pod is sent another prompt, of which fresh tokens are new to it.
func (m *Estimator) SendShort(tokens, fresh int64) {
	if m.isOn() && m.counting {
		m.Estimate.current().short += tokens
		m.recency.addShort(fresh)
		if tokens > fresh {
			m.pending.add(pendingPrompt{parts: []reuse{{tokens: tokens - fresh}}})
		}
	}
}

// Report records the cached tokens that the response to a long prompt has stated, or 0 if it has none. Call it before Finish.
func (m *Estimator) Report(blocks []uint32, cached int64) {
	if !m.isOn() {
		return
	}
	m.reports = m.reports || cached > 0
	if i := m.pending.find(blocks); i >= 0 {
		w := m.Estimate.current()
		own := m.pending[i : i+1]
		own.place(&w.hit, cached)
		if own[0].awaitsReport {
			own.place(&w.tested, math.MaxInt64)
		}
	}
}

// Finish records that the pod has answered a long prompt.
func (m *Estimator) Finish(p Prompt) {
	if m.isOn() {
		m.pending.close(p.Blocks)
		m.recency.add(p, false, m.Estimate.horizon())
	}
}

// Drop records that a long prompt has ended without a response.
func (m *Estimator) Drop(p Prompt) {
	if m.isOn() {
		m.pending.close(p.Blocks)
		m.recency.close(p.Blocks)
	}
}

// Kept returns how many leading blocks of a prompt the pod has not evicted yet, if its cache holds size tokens. The pod has been
// sent the first count blocks, and hashOf returns the hash of each.
func (m *Estimator) Kept(count int, hashOf func(int) uint32, size int64) int {
	if !m.isOn() {
		return count
	}
	return m.recency.kept(count, hashOf, size)
}

// Count records a reading of the engine's counters.
func (m *Estimator) Count(now time.Time, c Counters) {
	if c.Queries < m.counters.Queries || c.Hits < m.counters.Hits {
		m.Empty()
	}
	if m.counting {
		w := m.Estimate.current()
		w.counted.Queries += c.Queries - m.counters.Queries
		w.counted.Hits += c.Hits - m.counters.Hits
		if !m.reports {
			m.pending.place(&w.hit, int64((1-blurShare)*float64(c.Hits-m.counters.Hits)))
		}
		m.pending.age()
		m.Estimate.judge(now)
	}
	m.counters = c
	m.counting = c.Hits > 0 && m.isOn() // an engine that has never had a hit may not count them
}

// Empty records that the engine has lost its cache.
func (m *Estimator) Empty() {
	if m.counting {
		m.Estimate.periods = nil // its misses since the restart are among them
	}
	*m = Estimator{Estimate: m.Estimate}
}
