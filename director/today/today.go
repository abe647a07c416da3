// Package today holds what DNS answers for a name today against what a director would: once, for who
// wants to know, or all the time, for a director that answers nobody yet.
package today

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"
)

// Answers are a director's and today's, by place.
type Answers struct {
	// Name is what was asked for, from Began to Ended.
	Name  string    `json:"name,omitempty"`
	Began time.Time `json:"began,omitzero"`
	Ended time.Time `json:"ended,omitzero"`
	// Regions are the addresses by which answers are known to be a region.
	Regions map[string][]netip.Addr `json:"regions"`
	Cells   []Cell                  `json:"cells"`
	// Pairs are which regions clients get today, and which they would get.
	Pairs []Move `json:"pairs,omitempty"`
	// Unanswered is how many questions were, and Blind that no answer was for the client's network
	// alone, so that whoever was asked tells no clients apart.
	Unanswered int  `json:"unanswered,omitempty"`
	Blind      bool `json:"blind,omitempty"`
}

// Sent is which part of all people a director would send to each region.
func (a *Answers) Sent() map[string]float64 {
	out, all := map[string]float64{}, 0.0
	for i := range a.Cells {
		all += float64(a.Cells[i].People)
	}
	for i := range a.Cells {
		for to, part := range a.Cells[i].Would {
			out[to] += part * float64(a.Cells[i].People) / max(1, all)
		}
	}
	return out
}

// Cell is a country, or a part of one.
type Cell struct {
	Cell     string             `json:"cell"`
	People   int64              `json:"people"`
	Requests int64              `json:"requests"` // of late, as regions count them
	Would    map[string]float64 `json:"would"`    // which part of its clients each region would get
	Away     map[string]float64 `json:"rtt_ms"`
	Networks []Network          `json:"networks"`
}

// Network is one of a cell's, which stands for as many clients as the others of it.
type Network struct {
	Client netip.Prefix `json:"client"`
	// Today is a region; else an address that is none's, or why there is none. It is empty while
	// nobody has answered.
	Today string `json:"today,omitempty"`
}

// Other is where clients are in [Answers.Pairs] who get no region of the fleet today.
const Other = "other"

// Move is how many clients get a region today and would get another, or the same.
type Move struct {
	Cell  string `json:"cell,omitempty"` // all, if it is empty
	Today string `json:"today"`
	Would string `json:"would"`
	// People and Requests are which part of all that is.
	People   float64 `json:"people"`
	Requests float64 `json:"requests"`
	// Change is by how many milliseconds their round trips would be longer, 0 if today's is no region.
	Change float64 `json:"rtt_change_ms"`
	Known  bool    `json:"-"` // today's is a region
}

// moves are the moves within each cell. Cells of which nothing is known are left out.
func (a *Answers) moves() (out []Move) {
	var people, requests int64
	for i := range a.Cells {
		c := &a.Cells[i]
		today := c.today()
		if len(today) == 0 || len(c.Would) == 0 {
			continue
		}
		people, requests = people+c.People, requests+c.Requests
		for _, m := range least(today, c.Would) {
			m.Cell, m.Requests, m.People = c.Cell, m.People*float64(c.Requests), m.People*float64(c.People)
			if away, known := c.Away[m.Today]; known {
				m.Change, m.Known = c.Away[m.Would]-away, true
			}
			out = append(out, m)
		}
	}
	for i := range out {
		out[i].People /= float64(max(1, people))
		out[i].Requests /= float64(max(1, requests))
	}
	return out
}

// today is which part of the cell's networks gets what.
func (c *Cell) today() map[string]float64 {
	out, answered := map[string]float64{}, 0.0
	for _, n := range c.Networks {
		if n.Today != "" {
			out[n.Today]++
			answered++
		}
	}
	for to := range out {
		out[to] /= answered
	}
	return out
}

// least are the fewest moves that lead from one division to another, as parts of all: where both
// give half of a country's clients to each of two regions, nobody is said to change places.
func least(from, to map[string]float64) (out []Move) {
	const some = 1e-9 // what rounding leaves
	moved := 0.0
	for _, id := range slices.Sorted(maps.Keys(from)) {
		if stay := min(from[id], to[id]); stay > some {
			out = append(out, Move{Today: id, Would: id, People: stay})
		}
		moved += max(0, from[id]-to[id])
	}
	for _, id := range slices.Sorted(maps.Keys(from)) {
		for _, next := range slices.Sorted(maps.Keys(to)) {
			if part := max(0, from[id]-to[id]) * max(0, to[next]-from[next]); part > some*moved {
				out = append(out, Move{Today: id, Would: next, People: part / moved})
			}
		}
	}
	return out
}

// pairs are moves of all cells together, those of most people first.
func pairs(moves []Move) []Move {
	type pair struct{ today, would string }
	sums := map[pair]*Move{}
	for _, m := range moves {
		if !m.Known {
			m.Today = Other
		}
		p := sums[pair{m.Today, m.Would}]
		if p == nil {
			p = &Move{Today: m.Today, Would: m.Would, Known: m.Known}
			sums[pair{m.Today, m.Would}] = p
		}
		p.People, p.Requests, p.Change = p.People+m.People, p.Requests+m.Requests, p.Change+m.Change*m.People
	}
	var out []Move
	for _, p := range sums {
		if p.People > 0 {
			p.Change /= p.People
		}
		out = append(out, *p)
	}
	slices.SortFunc(out, func(x, y Move) int {
		return cmp.Or(cmp.Compare(y.People, x.People), cmp.Compare(x.Today, y.Today), cmp.Compare(x.Would, y.Would))
	})
	return out
}
