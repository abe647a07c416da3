package clients

import (
	"cmp"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// maxPage is the most blocks of one page: 100 KB, and a quarter of that compressed.
	maxPage = 2000
	// unit is what one request counts in a page.
	unit = 1000
	// slight is below what a load is as good as none, and is not told.
	slight = 0.01
)

// Cursor says up to where somebody has read a table. The zero value is from its beginning.
type Cursor struct {
	Epoch   uint64 `json:"epoch"`
	Version uint64 `json:"version"`
}

// Page is a part of what has changed in a table since a cursor.
type Page struct {
	Cursor                     // to go on from
	More   bool                `json:"more,omitempty"` // there is another page now
	Models []regions.ModelName `json:"models"`
	Blocks []Block             `json:"blocks"`
}

// Block is where requests came from of late, and how far that is.
type Block struct {
	Prefix netip.Prefix `json:"prefix"` // a unit, or a wider block without the units that are told apart
	// Country is of which the rest is told, where the prefix is everything; empty if that is not
	// known.
	Country regions.CellID `json:"country,omitempty"`
	// Loads are requests by model, in thousandths, each of which counts half after
	// [HalfLife]. Who has read them has them fade on.
	Loads []int64        `json:"loads"`
	RTT   regions.Micros `json:"rtt,omitempty"` // the shortest; 0 if it is not known
}

// Since is the next page after a cursor.
func (t *Table) Since(now time.Time, c Cursor) Page {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.Epoch != t.epoch || c.Version > t.version {
		c = Cursor{Epoch: t.epoch}
	}
	type told struct {
		place
		*block
	}
	var all []told
	for at, b := range t.toldLocked(now) {
		if b.version > c.Version {
			all = append(all, told{at, b})
		}
	}
	slices.SortFunc(all, func(a, b told) int { return cmp.Compare(a.version, b.version) })
	page := Page{Cursor: Cursor{Epoch: t.epoch, Version: t.version}, Models: slices.Clone(t.models), Blocks: []Block{}}
	if len(all) > maxPage {
		all, page.More = all[:maxPage], true
		page.Version = all[maxPage-1].version
	}
	for _, x := range all {
		by := Left(now.Sub(x.last))
		out := Block{Prefix: x.prefix, Country: x.country, Loads: make([]int64, len(x.loads)), RTT: x.shortest()}
		for i, load := range x.loads {
			if load *= by; load > slight {
				out.Loads[i] = int64(math.Round(load * unit))
			}
		}
		page.Blocks = append(page.Blocks, out)
	}
	return page
}

// toldLocked are the places as they are told: units from which enough requests came, the
// wider blocks with the rest, of those that are still too few the countries, and of these the
// whole internet.
func (t *Table) toldLocked(now time.Time) map[place]*block {
	out := make(map[place]*block, len(t.units)+len(t.wide))
	join := func(to place, b *block, home regions.CellID) {
		if out[to] == nil {
			out[to] = &block{last: now, home: home}
		}
		out[to].add(now, b)
	}
	for at, b := range t.wide {
		join(at, b, b.home)
	}
	for prefix, b := range t.units {
		if b.requests < fewest {
			to, home := place{prefix: Wide(prefix)}, regions.CellID("")
			if out[to] == nil {
				home = t.homeLocked(prefix.Addr())
			}
			join(to, b, home)
		}
	}
	for at, b := range out {
		if b.requests < fewest && at.prefix.Bits() > 0 {
			delete(out, at)
			join(restOf(at.prefix.Addr(), b.home), b, b.home)
		}
	}
	for at, b := range out {
		if b.requests < fewest && at.country != "" {
			delete(out, at)
			join(restOf(at.prefix.Addr(), ""), b, "")
		}
	}
	for prefix, b := range t.units {
		if b.requests >= fewest {
			out[place{prefix: prefix}] = b
		}
	}
	return out
}
