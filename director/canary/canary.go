// Package canary says whom a new configuration of a director would answer otherwise, before it is
// taken over. It is pure.
package canary

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/regions"
)

// View is how a director answers by one configuration.
type View struct {
	Table  *director.Table
	Locate func(netip.Addr) regions.Client
	// Names are those of the zone that stand for services, without the zone: "" is the zone itself.
	Names map[string]Name
}

// Name is what one of them stands for.
type Name struct {
	Host  string // whose rules hold, if there are some
	Model regions.ModelName
}

// Place is where people are, and an address that they have there.
type Place struct {
	Cell   regions.CellID
	People int64
	Addr   netip.Addr
}

// Move is who would be answered otherwise that asks for a name.
type Move struct {
	Name string
	// Part is which part of all people that is, at most 1.
	Part float64
	// Most of them are in Cell, and would go from one region to another; all are empty if the name
	// would be gone.
	Cell     regions.CellID
	From, To regions.ID
}

// Gone reports whether the name would have no answer.
func (m Move) Gone() bool { return m.Cell == "" }

// String is for who is to be warned.
func (m Move) String() string {
	name := cmp.Or(m.Name, "the zone apex")
	if m.Gone() {
		return name + " would be removed"
	}
	return fmt.Sprintf("%s: %.0f %% of clients would be rerouted; the largest group is in %s, moving from %s to %s", name, 100*m.Part, m.Cell, m.From, m.To)
}

// Compare gives for each name that has an answer now whom the other view answers otherwise, those
// first for which that are the most.
func Compare(now, then *View, places []Place) []Move {
	var out []Move
	for _, label := range slices.Sorted(maps.Keys(now.Names)) {
		before := now.Names[label]
		after, there := then.Names[label]
		if !there {
			out = append(out, Move{Name: label, Part: 1})
			continue
		}
		if m := compare(now, then, before, after, places); m.Part > 0 {
			m.Name = label
			out = append(out, m)
		}
	}
	slices.SortStableFunc(out, func(a, b Move) int { return cmp.Compare(b.Part, a.Part) })
	return out
}

func compare(now, then *View, before, after Name, places []Place) (m Move) {
	all, moved, most := int64(0), 0.0, 0.0
	for _, p := range places {
		was := shares(now, before, p.Addr)
		if was == nil {
			continue // nobody has it
		}
		all += p.People
		is := shares(then, after, p.Addr)
		left, from, to := 0, regions.ID(""), regions.ID("")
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

// buckets are what a cell's clients are divided into.
const buckets = 256

// shares are how the clients around an address are divided, nil if nobody answers them.
func shares(v *View, n Name, addr netip.Addr) map[regions.ID]int {
	table := v.Table.At(n.Host)
	split, ok := table.Split(n.Model, v.Locate(addr).Cell)
	if !ok {
		return nil
	}
	if split.Wide { // as most are
		return map[regions.ID]int{table.Regions[split.Draw[0]].ID: buckets}
	}
	out := map[regions.ID]int{}
	for _, r := range split.Draw {
		out[table.Regions[r].ID]++
	}
	return out
}
