package spill

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// failoverPeak holds the highest [core.SpillRow.Failover] of the current and the previous period, each as long as
// a row's lifetime. The latest figure would jump between those of directors that have run for different times.
type failoverPeak struct {
	current, previous failoverNeed
	periodEnd         time.Time
	expires           time.Time
}

type failoverNeed struct {
	slots  core.MilliSlots
	tokens uint64
}

func (n failoverNeed) atLeast(other failoverNeed) failoverNeed {
	return failoverNeed{max(n.slots, other.slots), max(n.tokens, other.tokens)}
}

// with returns the peak after a row has arrived.
func (p failoverPeak) with(now time.Time, row *core.SpillRow) failoverPeak {
	switch {
	case !row.HasFailover:
		return p
	case !now.Before(p.expires):
		p = failoverPeak{periodEnd: now.Add(row.Lifetime)}
	case !now.Before(p.periodEnd):
		p = failoverPeak{previous: p.current, periodEnd: now.Add(row.Lifetime)}
	}
	p.current = p.current.atLeast(failoverNeed{row.Failover, row.FailoverContexts})
	p.expires = now.Add(row.Lifetime)
	return p
}

// Failover returns, per model, the capacity that the whole region needs so that the loss of any one region still fits.
// A model is missing unless a director has recently sent that figure.
func (s *Spiller) Failover(now time.Time) map[core.ModelName]core.MilliSlots {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[core.ModelName]core.MilliSlots{}
	for m, row := range s.rows {
		if now.Before(row.failover.expires) {
			out[m] = row.failover.current.atLeast(row.failover.previous).slots
		}
	}
	return out
}

// FailoverContexts is like [Spiller.Failover] for one model, in tokens of cache. It returns 0 without a recent figure.
func (s *Spiller) FailoverContexts(now time.Time, m core.ModelName) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if peak := s.rows[m].failover; now.Before(peak.expires) {
		return peak.current.atLeast(peak.previous).tokens
	}
	return 0
}
