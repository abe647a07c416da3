// Package impact checks the impact of a config change: it computes which clients the new configuration would
// reroute. It does no I/O.
package impact

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// View is a director's routing under one configuration.
type View struct {
	Table  *director.Table
	Locate func(netip.Addr) core.Client
	// Names are the routed names, relative to the zone; "" is the apex.
	Names map[string]Name
}

// Name is the service that a DNS name maps to.
type Name struct {
	Host  string // the host whose rules apply, if any
	Model core.ModelName
}

// Place is a cell with its population and a sample address.
type Place struct {
	Cell   core.CellID
	People int64
	Addr   netip.Addr
}

// Move describes the clients of one name that would be rerouted.
type Move struct {
	Name string
	// Part is the affected fraction of the population, from 0 to 1.
	Part float64
	// Cell, From and To describe the largest rerouted group. They are empty if the name would be removed.
	Cell     core.CellID
	From, To core.RegionID
}

// Gone reports whether the name would have no answer.
func (m Move) Gone() bool { return m.Cell == "" }

// Stranded reports whether the name would stay, but no region could take the largest group of its clients.
func (m Move) Stranded() bool { return !m.Gone() && m.To == "" }

// String formats the move as a warning for operators.
func (m Move) String() string {
	name := cmp.Or(m.Name, "the zone apex")
	if m.Gone() {
		return "the DNS name " + name + " would be removed"
	}
	if m.Stranded() {
		return fmt.Sprintf("%s: no region could take %.0f %% of clients; check the names of the regions in its rules", name, 100*m.Part)
	}
	return fmt.Sprintf("%s: %.0f %% of clients would be rerouted; the largest group is in %s, moving from %s to %s", name, 100*m.Part, m.Cell, m.From, m.To)
}

// Compare returns a Move for each name that the proposed view routes differently from the current one, largest
// first.
func Compare(current, proposed *View, places []Place) []Move {
	var out []Move
	for _, label := range slices.Sorted(maps.Keys(current.Names)) {
		before := current.Names[label]
		after, there := proposed.Names[label]
		if !there {
			out = append(out, Move{Name: label, Part: 1})
			continue
		}
		if m := compare(current, proposed, before, after, places); m.Part > 0 {
			m.Name = label
			out = append(out, m)
		}
	}
	slices.SortStableFunc(out, func(a, b Move) int { return cmp.Compare(b.Part, a.Part) })
	return out
}

func compare(current, proposed *View, before, after Name, places []Place) (m Move) {
	all, moved, most := int64(0), 0.0, 0.0
	for _, p := range places {
		was := shares(current, before, p.Addr)
		if was == nil {
			continue // no region has the model
		}
		all += p.People
		is := shares(proposed, after, p.Addr)
		left, from, to := 0, core.RegionID(""), core.RegionID("")
		for _, id := range slices.Sorted(maps.Keys(was)) {
			if less := was[id] - is[id]; less > 0 {
				left += less
				if from == "" || less > was[from]-is[from] {
					from = id
				}
			}
		}
		for _, id := range slices.Sorted(maps.Keys(is)) {
			if to == "" || is[id]-was[id] > is[to]-was[to] {
				to = id
			}
		}
		people := float64(p.People) * float64(left) / buckets
		if moved += people; people > most {
			most, m.Cell, m.From, m.To = people, p.Cell, from, to
		}
	}
	m.Part = moved / float64(max(1, all))
	return m
}

// buckets is the number of hash buckets per cell.
const buckets = 256

// shares returns the buckets per region for addr's cell, or nil if no region serves the name.
func shares(v *View, n Name, addr netip.Addr) map[core.RegionID]int {
	table := v.Table.At(n.Host)
	split, ok := table.Split(n.Model, v.Locate(addr).Cell)
	if !ok {
		return nil
	}
	if split.Wide { // the common case
		return map[core.RegionID]int{table.Regions[split.Draw[0]].ID: buckets}
	}
	out := map[core.RegionID]int{}
	for _, r := range split.Draw {
		out[table.Regions[r].ID]++
	}
	return out
}
