package clients

import (
	"cmp"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// maxPage is the maximum number of entries per page: about 100 KB, or 25 KB
	// compressed.
	maxPage = 2000
	// loadScale is the value that represents one request in Block.Loads, which counts in
	// thousandths.
	loadScale = 1000
	// minLoad is the decayed request count below which a load is reported as
	// zero.
	minLoad = 0.01
)

// Cursor is a reader's position in a table's changes. The zero value reads from
// the beginning.
type Cursor struct {
	Epoch   uint64 `json:"epoch"`
	Version uint64 `json:"version"`
}

// Page is one batch of the entries that changed since a cursor.
type Page struct {
	Cursor                  // position for the next read
	More   bool             `json:"more,omitempty"` // another page is available now
	Models []core.ModelName `json:"models"`
	Blocks []Block          `json:"blocks"`
}

// Block holds the recent request counts and RTT of one client network.
type Block struct {
	// Prefix is a client prefix or a wider aggregate prefix. The counts of an aggregate exclude the
	// client prefixes inside it that have entries of their own.
	Prefix netip.Prefix `json:"prefix"`
	// Country is set, with a /0 Prefix, on the catch-all entry for a country's clients that no
	// other entry covers. It is empty if the country is unknown.
	Country core.CellID `json:"country,omitempty"`
	// Loads are request counts in thousandths, indexed like Page.Models. They
	// decay with [HalfLife], which the reader must continue to apply.
	Loads []int64     `json:"loads"`
	RTT   core.Micros `json:"rtt,omitempty"` // minimum; 0 if unknown
}

// Since returns the next page of changes after c.
func (t *Table) Since(now time.Time, c Cursor) Page {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.Epoch != t.epoch || c.Version > t.version {
		c = Cursor{Epoch: t.epoch}
	}
	type entry struct {
		location
		*block
	}
	var all []entry
	for at, b := range t.aggregateLocked(now) {
		if b.version > c.Version {
			all = append(all, entry{at, b})
		}
	}
	slices.SortFunc(all, func(a, b entry) int { return cmp.Compare(a.version, b.version) })
	page := Page{Cursor: Cursor{Epoch: t.epoch, Version: t.version}, Models: slices.Clone(t.models.names), Blocks: []Block{}}
	if len(all) > maxPage {
		all, page.More = all[:maxPage], true
		page.Version = all[maxPage-1].version
	}
	for _, x := range all {
		by := Left(now.Sub(x.last))
		out := Block{Prefix: x.prefix, Country: x.country, Loads: make([]int64, len(x.loads)), RTT: x.minRTT()}
		for i, load := range x.loads {
			if load *= by; load > minLoad {
				out.Loads[i] = int64(math.Round(load * loadScale))
			}
		}
		page.Blocks = append(page.Blocks, out)
	}
	return page
}

// aggregateLocked returns the entries to report. An entry with fewer than
// minRequests is merged into the next level: client prefix, aggregate prefix,
// country, and finally the whole address family.
func (t *Table) aggregateLocked(now time.Time) map[location]*block {
	out := make(map[location]*block, len(t.units)+len(t.wide))
	join := func(to location, b *block, home core.CellID) {
		if out[to] == nil {
			out[to] = &block{last: now, homeCountry: home}
		}
		out[to].add(now, b)
	}
	for at, b := range t.wide {
		join(at, b, b.homeCountry)
	}
	for prefix, b := range t.units {
		if b.requests < minRequests {
			to, home := location{prefix: Wide(prefix)}, core.CellID("")
			if out[to] == nil {
				home = t.countryLocked(prefix.Addr())
			}
			join(to, b, home)
		}
	}
	for at, b := range out {
		if b.requests < minRequests && at.prefix.Bits() > 0 {
			delete(out, at)
			join(restOf(at.prefix.Addr(), b.homeCountry), b, b.homeCountry)
		}
	}
	for at, b := range out {
		if b.requests < minRequests && at.country != "" {
			delete(out, at)
			join(restOf(at.prefix.Addr(), ""), b, "")
		}
	}
	for prefix, b := range t.units {
		if b.requests >= minRequests {
			out[location{prefix: prefix}] = b
		}
	}
	return out
}
