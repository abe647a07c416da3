package prefix

import (
	"math/bits"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

const (
	// ageBuckets is the number of power-of-two ranges of age in seconds. The last begins at 17 minutes.
	ageBuckets = 12

	// minTail is the divisor that gives the smallest part of a prompt whose eviction can be observed.
	// Engines report tokens, and the bytes per token vary within a prompt.
	minTail = 8

	// priorHits is explained at [Retention.Evicted].
	priorHits = 4
)

// Retention is the share of prompt bytes that a cache still has, by the time since they were sent.
// Engines evict the least recently used blocks, so that time decides.
//
// The zero value expects a cache to keep everything. Without new reports the estimate returns to
// that, so that a cache that was avoided is tried again.
type Retention struct {
	// reports is true once the engine has reported a hit. Until then, a count of zero may only mean
	// that the engine does not report cached tokens.
	reports bool
	byAge   [ageBuckets]lookups

	total, evictedBytes Fading // over all ages
}

// lookups counts the reports for one range of age.
type lookups struct {
	total, missed Fading

	missedBy sender.Recent
	hitBy    sender.ID // of the latest hit
	hitAt    time.Time
}

func (r *Retention) lookupsAt(age time.Duration) *lookups {
	return &r.byAge[min(bits.Len(uint(age/time.Second)), ageBuckets-1)]
}

// kept returns the share of bytes of the given age that the cache is expected to have. It counts one
// hit more than was reported, so that a single miss is not decisive.
func (r *Retention) kept(now time.Time, age time.Duration) float64 {
	l := r.lookupsAt(age)
	return 1 - l.missed.Value(now)/(1+l.total.Value(now))
}

// HasHit reports whether a response has had cached tokens.
func (r *Retention) HasHit() bool { return r.reports }

// Expect returns how many of the matched bytes the cache is expected to have.
func (r *Retention) Expect(now time.Time, m Match) int {
	if !r.reports || m.Whole.Bytes == 0 {
		return m.Whole.Bytes
	}
	head := float64(m.Head.Bytes) * r.kept(now, m.Head.Age)
	tail := float64(m.Whole.Bytes-m.Head.Bytes) * r.kept(now, m.Whole.Age)
	return int(head + tail)
}

// Evicted returns the mean bytes that a request found evicted. It counts priorHits more hits than were
// reported, so that a few misses do not move conversations between regions.
func (r *Retention) Evicted(now time.Time) float64 {
	return r.evictedBytes.Value(now) / (priorHits + r.total.Value(now))
}

// Learn compares a forecast with the token counts that the engine reported for the request.
func (r *Retention) Learn(now time.Time, f Forecast, out core.Outcome) {
	r.reports = r.reports || out.CachedTokens > 0
	tail := f.Whole.Bytes - f.Head.Bytes
	if !r.reports || out.PromptTokens <= 0 || tail <= f.PromptBytes/minTail {
		return
	}
	cached := float64(f.PromptBytes) * float64(out.CachedTokens) / float64(out.PromptTokens)
	missed := min(max((float64(f.Whole.Bytes)-cached)/float64(tail), 0), 1)
	if r.lookupsAt(f.Whole.Age).add(now, f.By, missed) {
		r.total.Add(now, 1)
		r.evictedBytes.Add(now, missed*float64(tail))
	}
}

// add counts a lookup that missed the given share of its bytes, and reports whether it did. Repeated
// misses of a few senders do not count while another has hits, because a client can cause misses, as
// with vLLM's cache_salt.
func (l *lookups) add(now time.Time, by sender.ID, missed float64) bool {
	switch {
	case missed < 0.5:
		l.hitBy, l.hitAt = by, now
	case l.missedBy.InLatestFew(by) && by != l.hitBy && now.Sub(l.hitAt) < halfLife:
		return false
	default:
		l.missedBy.Add(now, by)
	}
	l.total.Add(now, 1)
	l.missed.Add(now, missed)
	return true
}
