// Package clients collects request counts and RTTs by client network, which
// directors use for planning. For privacy it stores only prefixes, never
// reports one with fewer than ten requests, and deletes each a day after its
// last request.
package clients

import (
	"maps"
	"math"
	"net/netip"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// HalfLife is the half-life of request counts. It is short enough to follow a
	// local surge within one DNS TTL, and long enough that 200 requests in that
	// time give a usable estimate of a country's share.
	HalfLife = 20 * time.Second
	// minRequests is how many requests a client prefix needs before it is reported on its own.
	// Until then it is counted in its aggregate prefix (see [Wide]), because reporting a prefix
	// with fewer requests could reveal an individual's activity.
	minRequests = 10
	// retention is how long a prefix is kept after its last request.
	retention = 24 * time.Hour
	// sweepEvery is how often expired prefixes are deleted.
	sweepEvery = 10 * time.Minute

	// maxUnits and maxWide limit the number of client prefixes and aggregate prefixes, which
	// clients could otherwise grow without bound. 16,384 entries of about 200 bytes take 3 MB. At
	// the limit, the least active entries are evicted.
	maxUnits, maxWide = 16_384, 4096
	// evictionSample is the number of random entries considered for each
	// eviction.
	evictionSample = 16

	// wideBits4 and wideBits6 are the lengths of aggregate prefixes, typically
	// one provider in one country. Aggregates with too few requests are reported
	// by country.
	wideBits4, wideBits6 = 16, 32

	// rttPeriod is the length of the window over which the minimum RTT is taken.
	// Only the current and previous windows count, because network routes change.
	rttPeriod = 10 * time.Minute
)

// Table counts the requests of one agent. It is safe for concurrent use.
type Table struct {
	epoch uint64 // distinguishes tables across restarts

	mu      sync.Mutex
	version uint64 // incremented on each change
	models  columns
	units   map[netip.Prefix]*block
	wide    map[location]*block
	swept   time.Time
	country func(netip.Addr) core.CellID // nil until Locate is called
}

// location is the key of an entry: a network prefix, or a /0 prefix that stands for all of a
// country's clients that have no entry of their own. An empty country means unknown.
type location struct {
	prefix  netip.Prefix
	country core.CellID
}

// block holds the statistics of one prefix.
type block struct {
	version      uint64
	requests     uint32
	last         time.Time
	loads        []float64 // request count per model, decayed to the time in last
	rtt, prevRTT core.Micros
	since        time.Time   // start of the current RTT window
	homeCountry  core.CellID // for an aggregate, the country of its first client prefix
}

// New returns an empty table.
func New(now time.Time) *Table {
	return &Table{epoch: uint64(now.UnixNano()), units: map[netip.Prefix]*block{}, wide: map[location]*block{}, swept: now}
}

// Locate sets the function used to group low-traffic prefixes by country.
func (t *Table) Locate(country func(netip.Addr) core.CellID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.country = country
}

// countryLocked returns the country of addr, or "" if unknown.
func (t *Table) countryLocked(addr netip.Addr) core.CellID {
	if t.country == nil {
		return ""
	}
	if c := t.country(addr); c != core.UnknownCell {
		return c
	}
	return ""
}

// restOf returns the key of a country's catch-all entry for addr's address family.
func restOf(addr netip.Addr, country core.CellID) location {
	everything, _ := addr.Prefix(0)
	return location{everything, country}
}

// Wide returns the aggregate prefix (/16 or /32) under which a low-traffic
// client prefix is reported.
func Wide(unit netip.Prefix) netip.Prefix {
	bits := wideBits6
	if unit.Addr().Is4() {
		bits = wideBits4
	}
	p, _ := unit.Addr().Prefix(bits) // zero if unit is invalid
	return p
}

// Arrived counts a client's request. rtt is 0 if unknown.
func (t *Table) Arrived(now time.Time, client netip.Addr, model core.ModelName, rtt core.Micros) {
	unit := core.Unit(client)
	if !unit.IsValid() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.forgetLocked(now)
	t.reviewModelsLocked(now)
	b := t.units[unit]
	if b == nil {
		if len(t.units) >= maxUnits {
			t.evictLocked(now)
		}
		b = &block{since: now}
		t.units[unit] = b
	}
	b.decay(now)
	i := t.models.count(model)
	if i >= len(b.loads) {
		b.loads = append(b.loads, make([]float64, i+1-len(b.loads))...)
	}
	b.loads[i]++
	b.requests += min(1, math.MaxUint32-b.requests)
	b.recordRTT(now, rtt)
	t.version++
	b.version = t.version
}

// reviewModelsLocked keeps the busiest models named. The counts of one that loses its index move to the unnamed entry.
func (t *Table) reviewModelsLocked(now time.Time) {
	reassigned := t.models.review(now)
	if len(reassigned) == 0 {
		return
	}
	unnamed := t.models.index[""]
	for _, b := range t.units {
		b.moveLoads(reassigned, unnamed)
	}
	for _, b := range t.wide {
		b.moveLoads(reassigned, unnamed)
	}
}

// moveLoads adds the counts at some indexes to that at another.
func (b *block) moveLoads(from []int, to int) {
	for _, i := range from {
		if i < len(b.loads) && b.loads[i] > 0 {
			b.loads = append(b.loads, make([]float64, max(0, to+1-len(b.loads)))...)
			b.loads[to], b.loads[i] = b.loads[to]+b.loads[i], 0
		}
	}
}

// recordRTT tracks the minimum RTT of the current and previous windows.
func (b *block) recordRTT(now time.Time, rtt core.Micros) {
	if now.Sub(b.since) > rttPeriod {
		b.prevRTT, b.rtt, b.since = b.rtt, 0, now
	}
	if rtt > 0 && (b.rtt == 0 || rtt < b.rtt) {
		b.rtt = rtt
	}
}

// minRTT returns the minimum RTT of both windows, or 0 if unknown.
func (b *block) minRTT() core.Micros {
	wasLower := b.prevRTT > 0 && b.prevRTT < b.rtt
	if b.rtt == 0 || wasLower {
		return b.prevRTT
	}
	return b.rtt
}

// Left returns the factor by which a request count decays in the given time.
func Left(passed time.Duration) float64 {
	return math.Exp2(-max(0, passed).Seconds() / HalfLife.Seconds())
}

// decay ages the request counts to now.
func (b *block) decay(now time.Time) {
	if passed := now.Sub(b.last); passed > 0 {
		by := Left(passed)
		for i := range b.loads {
			b.loads[i] *= by
		}
		b.last = now
	}
}

// add merges other's request counts into b. RTTs are not merged.
func (b *block) add(now time.Time, other *block) {
	b.decay(now)
	by := Left(now.Sub(other.last))
	if n := len(other.loads); n > len(b.loads) {
		b.loads = append(b.loads, make([]float64, n-len(b.loads))...)
	}
	for i, load := range other.loads {
		b.loads[i] += load * by
	}
	b.requests += min(other.requests, math.MaxUint32-b.requests)
	b.version = max(b.version, other.version)
}

// evictLocked samples a few client prefixes and merges the least active one into its aggregate.
func (t *Table) evictLocked(now time.Time) {
	var least netip.Prefix
	lightest, seen := math.Inf(1), 0
	for unit, b := range t.units { // in random order
		if weight := b.weight(now); weight < lightest {
			least, lightest = unit, weight
		}
		if seen++; seen == evictionSample {
			break
		}
	}
	around := location{prefix: Wide(least)}
	if t.wide[around] == nil {
		home := t.countryLocked(least.Addr())
		if len(t.wide) >= maxWide {
			around = restOf(least.Addr(), home)
		}
		if t.wide[around] == nil {
			t.wide[around] = &block{last: now, since: now, homeCountry: home}
		}
	}
	t.version++
	t.wide[around].add(now, t.units[least])
	t.wide[around].version = t.version
	delete(t.units, least)
}

// weight returns the decayed request count over all models.
func (b *block) weight(now time.Time) (sum float64) {
	for _, load := range b.loads {
		sum += load
	}
	return sum * Left(now.Sub(b.last))
}

// Forget deletes prefixes that have been idle for a day. Call it regularly, so
// that data expires even without traffic. It scans at most every ten minutes.
func (t *Table) Forget(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.forgetLocked(now)
}

func (t *Table) forgetLocked(now time.Time) {
	if now.Sub(t.swept) <= sweepEvery {
		return
	}
	t.swept = now
	maps.DeleteFunc(t.units, func(_ netip.Prefix, b *block) bool { return now.Sub(b.last) > retention })
	maps.DeleteFunc(t.wide, func(_ location, b *block) bool { return now.Sub(b.last) > retention })
}
