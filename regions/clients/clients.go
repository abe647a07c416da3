// Package clients counts who a region's requests come from, and how far away they are, for
// directors to plan by. It knows blocks of addresses, never addresses; tells of none from
// which fewer than ten requests came; and forgets each a day after its last.
package clients

import (
	"maps"
	"math"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// HalfLife is how long it takes for a request to count half: a crowd in one place is to
	// be planned for within the time that cached answers live, and two hundred requests within
	// that time tell a country's share well enough.
	HalfLife = 20 * time.Second
	// fewest is how many requests must have come from a block before it is told apart from
	// the wider one around it: what fewer did would say something of somebody.
	fewest = 10
	// keep is how long a block is remembered after its last request.
	keep = 24 * time.Hour
	// sweepEvery is how often it is looked for what is to be forgotten.
	sweepEvery = 10 * time.Minute

	// maxUnits and maxWide bound the memory, which clients fill with addresses: 16,384
	// blocks of some 200 bytes are 3 MB. Of more, those give way that count least.
	maxUnits, maxWide = 16_384, 4096
	// sample is among how many the one is looked for that gives way.
	sample = 16
	// maxModels bounds the models that are told apart, as statuses do.
	maxModels = 256

	// wideBits4 and wideBits6 are the wider blocks: what one provider uses in one country,
	// as a rule. What is too little even there is told by country.
	wideBits4, wideBits6 = 16, 32

	// rttPeriod is how long the shortest round trip counts, until one after it: routes
	// change.
	rttPeriod = 10 * time.Minute
)

// Table counts the requests of one agent. It is safe for concurrent use.
type Table struct {
	epoch uint64 // tells this table from that of before a restart

	mu      sync.Mutex
	version uint64 // of the last change
	models  []regions.ModelName
	units   map[netip.Prefix]*block
	wide    map[place]*block
	swept   time.Time
	country func(netip.Addr) regions.CellID // nil while that is not known
}

// place is where clients are: a block, or the rest of a country, which has the prefix of
// everything. Where not even that is known the country is empty.
type place struct {
	prefix  netip.Prefix
	country regions.CellID
}

// block is what is known of a block of addresses.
type block struct {
	version  uint64
	requests uint32
	last     time.Time
	loads    []float64 // by model, faded to last
	rtt, was regions.Micros
	since    time.Time      // when rtt was begun
	home     regions.CellID // of a wider block: the country of the first unit in it
}

// New makes an empty table.
func New(now time.Time) *Table {
	return &Table{epoch: uint64(now.UnixNano()), units: map[netip.Prefix]*block{}, wide: map[place]*block{}, swept: now}
}

// Locate has the table tell by country what it would else tell of nowhere.
func (t *Table) Locate(country func(netip.Addr) regions.CellID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.country = country
}

// homeLocked is the country of an address, empty if it is not known.
func (t *Table) homeLocked(addr netip.Addr) regions.CellID {
	if t.country == nil {
		return ""
	}
	if c := t.country(addr); c != regions.UnknownCell {
		return c
	}
	return ""
}

// restOf is the rest of a country.
func restOf(addr netip.Addr, country regions.CellID) place {
	everything, _ := addr.Prefix(0)
	return place{everything, country}
}

// Wide is the block around a unit of which is told instead of the unit where little is known.
func Wide(unit netip.Prefix) netip.Prefix {
	bits := wideBits6
	if unit.Addr().Is4() {
		bits = wideBits4
	}
	p, _ := unit.Addr().Prefix(bits) // zero for an invalid one
	return p
}

// Arrived counts a request of a client, and the round trip to it; 0 if that is not known.
func (t *Table) Arrived(now time.Time, client netip.Addr, model regions.ModelName, rtt regions.Micros) {
	unit := regions.Unit(client)
	if !unit.IsValid() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.forgetLocked(now)
	b := t.units[unit]
	if b == nil {
		if len(t.units) >= maxUnits {
			t.giveWayLocked(now)
		}
		b = &block{since: now}
		t.units[unit] = b
	}
	b.fade(now)
	i := t.modelLocked(model)
	if i >= len(b.loads) {
		b.loads = append(b.loads, make([]float64, i+1-len(b.loads))...)
	}
	b.loads[i]++
	b.requests += min(1, math.MaxUint32-b.requests)
	b.measured(now, rtt)
	t.version++
	b.version = t.version
}

// modelLocked numbers a model. Those beyond the most are one without a name.
func (t *Table) modelLocked(name regions.ModelName) int {
	i := slices.Index(t.models, name)
	if i < 0 && len(t.models) >= maxModels-1 {
		name = ""
		i = slices.Index(t.models, name)
	}
	if i < 0 {
		t.models = append(t.models, name)
		i = len(t.models) - 1
	}
	return i
}

// measured keeps the shortest round trip of this period and the one before.
func (b *block) measured(now time.Time, rtt regions.Micros) {
	if now.Sub(b.since) > rttPeriod {
		b.was, b.rtt, b.since = b.rtt, 0, now
	}
	if rtt > 0 && (b.rtt == 0 || rtt < b.rtt) {
		b.rtt = rtt
	}
}

// shortest is the round trip, 0 if none is known.
func (b *block) shortest() regions.Micros {
	if b.rtt == 0 || b.was > 0 && b.was < b.rtt {
		return b.was
	}
	return b.rtt
}

// Left is which part of what was counted counts after some time.
func Left(passed time.Duration) float64 {
	return math.Exp2(-max(0, passed).Seconds() / HalfLife.Seconds())
}

// fade has what was counted count less.
func (b *block) fade(now time.Time) {
	if passed := now.Sub(b.last); passed > 0 {
		by := Left(passed)
		for i := range b.loads {
			b.loads[i] *= by
		}
		b.last = now
	}
}

// add takes another block's requests over. Round trips are each block's own.
func (b *block) add(now time.Time, other *block) {
	b.fade(now)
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

// giveWayLocked has the least of some units count with the block around it.
func (t *Table) giveWayLocked(now time.Time) {
	var least netip.Prefix
	lightest, seen := math.Inf(1), 0
	for unit, b := range t.units { // in random order
		if weight := b.weight(now); weight < lightest {
			least, lightest = unit, weight
		}
		if seen++; seen == sample {
			break
		}
	}
	around := place{prefix: Wide(least)}
	if t.wide[around] == nil {
		home := t.homeLocked(least.Addr())
		if len(t.wide) >= maxWide {
			around = restOf(least.Addr(), home)
		}
		if t.wide[around] == nil {
			t.wide[around] = &block{last: now, since: now, home: home}
		}
	}
	t.version++
	t.wide[around].add(now, t.units[least])
	t.wide[around].version = t.version
	delete(t.units, least)
}

// weight is how much a block counts by now.
func (b *block) weight(now time.Time) (sum float64) {
	for _, load := range b.loads {
		sum += load
	}
	return sum * Left(now.Sub(b.last))
}

// Forget drops blocks from which nothing came for a day. It is to be called all the time,
// for when no requests come either, and looks every ten minutes.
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
	maps.DeleteFunc(t.units, func(_ netip.Prefix, b *block) bool { return now.Sub(b.last) > keep })
	maps.DeleteFunc(t.wide, func(_ place, b *block) bool { return now.Sub(b.last) > keep })
}
