// Package view encodes and compares members' views of membership and overrides, which should
// be identical across a fleet.
package view

import (
	"fmt"
	"hash/fnv"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/access/override"
)

// State is a member's liveness as encoded in a view.
type State uint32

// Member states.
const (
	Alive State = iota + 1
	Left
	Dead
	Refused
)

// Known is one member's entry in a view.
type Known struct {
	Member string
	State  State
	Age    time.Duration // age of the member's status; negative if there is none
}

// Of builds the wire form of a view from member entries and overrides.
func Of(all []Known, overrides []override.Override, now time.Time) *wire.View {
	byHash := map[uint32]Known{}
	for _, k := range all[:min(len(all), wire.MaxViewed)] {
		byHash[wire.MemberHash(k.Member)] = k
	}
	v := &wire.View{}
	for _, hash := range slices.Sorted(maps.Keys(byHash)) {
		e := byHash[hash]
		age := uint32(0)
		if e.Age >= 0 {
			age = uint32(min(e.Age.Milliseconds()+1, math.MaxUint32))
		}
		v.Members, v.States, v.Ages = append(v.Members, hash), append(v.States, uint32(e.State)), append(v.Ages, age)
	}
	for _, o := range overrides {
		if !o.Spent(now) { // members prune expired overrides at different times
			h := fnv.New64a()
			text := o.String()
			if o.Retires() { // hash it as a pin, as the previous release does
				text = fmt.Sprintf("pin %s %s", o.Model, o.Region)
			}
			_, _ = fmt.Fprintln(h, o.Owner, int64(o.At), text) // never fails
			v.Orders ^= h.Sum64()
		}
	}
	return v
}

// Read returns the entries of v for the given names. The view itself stores only name hashes.
func Read(v *wire.View, names []string) (out []Known) {
	for _, name := range names {
		if i, found := slices.BinarySearch(v.GetMembers(), wire.MemberHash(name)); found {
			out = append(out, Known{name, State(v.GetStates()[i]), time.Duration(int64(v.GetAges()[i])-1) * time.Millisecond})
		}
	}
	return out
}

// Agree reports whether the views of members a and b have the same live members and overrides.
func Agree(a string, viewA *wire.View, b string, viewB *wire.View) bool {
	return SameOrders(viewA, viewB) && slices.Equal(liveMembers(a, viewA), liveMembers(b, viewB))
}

// SameOrders reports whether two views have the same overrides.
func SameOrders(a, b *wire.View) bool { return a.GetOrders() == b.GetOrders() }

// liveMembers returns the sorted hashes of the live members in v, including its author.
func liveMembers(self string, v *wire.View) []uint32 {
	out := []uint32{wire.MemberHash(self)}
	for i, m := range v.GetMembers() {
		if State(v.GetStates()[i]) == Alive {
			out = append(out, m)
		}
	}
	slices.Sort(out)
	return out
}
