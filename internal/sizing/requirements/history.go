package requirements

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// maxShares bounds a [Mix], which keeps the busiest combinations of adapter, version, context size and geography. A smaller
// combination is still found if it is a single copy, but its load counts as if any region could serve it.
const maxShares = 32

// History holds the needs of a fleet's clients. The zero value is empty.
type History struct {
	Rows []keptRow `json:"rows,omitempty"`
	// Read is when the agents were last asked. Gap is the latest time of which requests may be missing.
	Read time.Time `json:"read,omitzero"`
	Gap  time.Time `json:"gap,omitzero"`
}

// keptRow is a row whose Longest is that of the day of Last.
type keptRow struct {
	Row
	// Longer holds the earlier days that had a longer request than any day since.
	Longer []longestOfDay `json:"longer,omitempty"`
}

type longestOfDay struct {
	Last   time.Time `json:"last"`
	Tokens int64     `json:"tokens"`
}

func (k *keptRow) add(r *Row, oldest time.Time) {
	const day = 24 * time.Hour
	if r.Last.Truncate(day).After(k.Last) {
		k.Longer = append(k.Longer, longestOfDay{k.Last, k.Longest})
		k.Longest = 0
	}
	k.Work += r.Work
	k.Longest = max(k.Longest, r.Longest)
	k.Longer = slices.DeleteFunc(k.Longer, func(d longestOfDay) bool { return d.Tokens <= k.Longest || d.Last.Before(oldest) })
	if r.Last.After(k.Last) {
		k.Last = r.Last
	}
}

// since returns the row with the longest request from the day of the given time on.
func (k *keptRow) since(start time.Time) Row {
	r := k.Row
	for _, d := range k.Longer {
		if !d.Last.Before(start) {
			r.Longest = max(r.Longest, d.Tokens)
		}
	}
	return r
}

// Merge adds the rows of all agents, and forgets the needs that were last seen before oldest.
func (h *History) Merge(now, oldest time.Time, latest List) {
	h.Read = now
	h.Rows = slices.DeleteFunc(h.Rows, func(r keptRow) bool { return r.Last.Before(oldest) })
	index := make(map[Need]int, len(h.Rows))
	for i := range h.Rows {
		index[h.Rows[i].Need] = i
		h.Rows[i].Work = 0
	}
	for _, r := range latest.Rows {
		switch i, isKnown := index[r.Need]; {
		case isKnown:
			h.Rows[i].add(&r, oldest)
		case hasRoom(len(h.Rows), &r.Need):
			index[r.Need] = len(h.Rows)
			h.Rows = append(h.Rows, keptRow{Row: r})
		default:
			latest.Incomplete = true
		}
	}
	if latest.Incomplete {
		h.Gap = now
	}
}

// ByModel returns the rows that were seen from the given time on, those with the most work first.
func (h *History) ByModel(since time.Time) map[core.ModelName][]Row {
	out := map[core.ModelName][]Row{}
	for _, r := range h.Rows {
		if !r.Last.Before(since) {
			out[r.Model] = append(out[r.Model], r.since(since))
		}
	}
	for _, rows := range out {
		slices.SortStableFunc(rows, func(a, b Row) int { return cmp.Compare(b.Work, a.Work) })
	}
	return out
}

// Mix holds the largest shares of a model's load by [Need.ID]. The rest counts as needing only the model.
type Mix map[string]float64

// MixOf returns the present mix of one model's rows from [History.ByModel].
func MixOf(rows []Row) Mix {
	var total float64
	for i := range rows {
		total += rows[i].Work
	}
	out := Mix{}
	for _, r := range rows[:min(len(rows), maxShares)] {
		if id := r.ID(); id != "" && r.Work > 0 {
			out[id] = math.Round(1000*r.Work/total) / 1000
		}
	}
	return out
}

// Minute is a model's load at one time. Size is relative to the load that is to be judged.
type Minute struct {
	Size float64
	Mix  Mix
}

// Of returns the uses of one model, by name. Geographies have their peaks at different times, so the uses that have the same
// regions get their shares from the minute in which they were busiest together. The shares can therefore add up to more than 1.
func (f Fleet) Of(model core.ModelName, rows []Row, minutes []Minute) []Use {
	plain := f.Locate(&Row{Need: Need{Model: model}})
	key := func(u *Use) string { return fmt.Sprint(u.Name, " ", u.Regions) }
	all := map[string]*Use{key(&plain): &plain}
	byID := map[string]*Use{}
	for i := range rows {
		u := f.Locate(&rows[i])
		all[key(&u)] = cmp.Or(all[key(&u)], &u)
		byID[rows[i].ID()] = all[key(&u)]
	}
	type group struct {
		size   float64
		shares map[*Use]float64
	}
	busiest := map[string]*group{}
	for _, m := range minutes {
		groups := map[string]*group{}
		add := func(id string, share float64) {
			u := cmp.Or(byID[id], &plain)
			where := fmt.Sprint(u.Regions)
			groups[where] = cmp.Or(groups[where], &group{shares: map[*Use]float64{}})
			groups[where].size += share * m.Size
			groups[where].shares[u] += share * m.Size
		}
		rest := 1.0
		for id, share := range m.Mix {
			add(id, share)
			rest -= share
		}
		add("", max(0, rest))
		for where, g := range groups {
			if busiest[where] == nil || g.size > busiest[where].size {
				busiest[where] = g
			}
		}
	}
	for _, g := range busiest {
		for u, share := range g.shares {
			u.Share = share
		}
	}
	out := make([]Use, 0, len(all))
	for _, k := range slices.Sorted(maps.Keys(all)) {
		out = append(out, *all[k])
	}
	return out
}
