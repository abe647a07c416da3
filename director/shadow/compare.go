// Package shadow compares an existing DNS service's answers with a director's, either once or continuously in
// shadow mode.
package shadow

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"
)

// Answers holds the director's and the existing service's answers for each cell.
type Answers struct {
	// Name is the DNS name queried between Began and Ended.
	Name  string    `json:"name,omitempty"`
	Began time.Time `json:"began,omitzero"`
	Ended time.Time `json:"ended,omitzero"`
	// Regions lists the addresses that identify each region in an answer.
	Regions map[string][]netip.Addr `json:"regions"`
	Cells   []Cell                  `json:"cells"`
	// Pairs totals the clients for each pair of regions: the one that the existing service returns and the one that the
	// director would return.
	Pairs []Move `json:"pairs,omitempty"`
	// Unanswered counts failed queries. Blind is set if no response had a client subnet scope, so the servers do
	// not distinguish clients.
	Unanswered int  `json:"unanswered,omitempty"`
	Blind      bool `json:"blind,omitempty"`
}

// Sent returns the fraction of the population that the director would send to each region.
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

// Cell is the comparison data for a country or subdivision.
type Cell struct {
	Cell     string             `json:"cell"`
	People   int64              `json:"people"`
	Requests int64              `json:"requests"` // recent requests, as counted by agents
	Would    map[string]float64 `json:"would"`    // the director's share for each region
	Away     map[string]float64 `json:"rtt_ms"`
	Networks []Network          `json:"networks"`
}

// Network is a sample network. All samples of a cell have equal weight.
type Network struct {
	Client netip.Prefix `json:"client"`
	// Today is the existing service's answer: a region, an unrecognized address or a response code. It is empty if
	// there was no response.
	Today string `json:"today,omitempty"`
}

// Other is the name used in [Answers.Pairs] for existing answers that are not a fleet region.
const Other = "other"

// Move is a group of clients with the same existing and proposed regions, which may be equal.
type Move struct {
	Cell  string `json:"cell,omitempty"` // empty for a total over all cells
	Today string `json:"today"`
	Would string `json:"would"`
	// People and Requests are the group's fractions of the population and of requests.
	People   float64 `json:"people"`
	Requests float64 `json:"requests"`
	// Change is the RTT increase in milliseconds, or 0 if Known is false.
	Change float64 `json:"rtt_change_ms"`
	Known  bool    `json:"-"` // Today is a fleet region
}

// moves returns the moves within each cell, skipping cells without data.
func (a *Answers) moves() (out []Move) {
	var people, requests int64
	for i := range a.Cells {
		c := &a.Cells[i]
		today := c.existingShares()
		if len(today) == 0 || len(c.Would) == 0 {
			continue
		}
		people, requests = people+c.People, requests+c.Requests
		for _, m := range minimalMoves(today, c.Would) {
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

// existingShares returns the fraction of the cell's samples that got each answer.
func (c *Cell) existingShares() map[string]float64 {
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

// minimalMoves returns the smallest moves that turn one distribution into another. Equal distributions move no
// clients, even if individual assignments differ.
func minimalMoves(from, to map[string]float64) (out []Move) {
	const some = 1e-9 // rounding tolerance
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

// pairs totals moves over all cells, largest population first.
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
