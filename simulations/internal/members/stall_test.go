package members_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/simulations/internal/members"
)

// TestStalledMemberIsNotDeclaredDead stalls one member for 3 s of every 20 s, with 10% packet
// loss. No member may be declared dead.
//
// A suspected member has at least 4 s to refute the suspicion, in any fleet of up to ten. With
// eight members, memberlist's random choice of four gossip targets would leave some peer without
// the refutation in about 3 of 10,000 runs. With five, every round goes to all peers, so each
// peer is sent the refutation about eight times and misses it only if all copies are lost.
func TestStalledMemberIsNotDeclaredDead(t *testing.T) {
	size, rounds := 5, 3
	if *whole {
		size, rounds = 20, 30 // ten minutes
	}
	members.Run(t, fleetOf(size), func(w *members.Fleet) {
		w.Settle()
		w.Net.Loss(100)
		all := slices.Concat(w.Directors, w.Agents)
		members.Pass(20 * time.Second)
		began := time.Now()
		for range rounds {
			w.Agents[0].Place.Stall(3 * time.Second)
			members.Pass(20 * time.Second)
		}
		for _, m := range all {
			for _, x := range m.Members() {
				if x.State != gossip.MemberAlive || x.Since.After(began) {
					t.Errorf("%s sees %s as %s since %v into the run", m.Name, x.Name, x.State, x.Since.Sub(began))
				}
			}
		}
		// Confirm that the stall took effect.
		w.Agents[0].Place.Stall(3 * time.Second)
		members.Pass(2900 * time.Millisecond)
		if age := time.Since(w.Directors[0].Of(w.Agents[0]).Heard); age < 2500*time.Millisecond {
			t.Errorf("the stalled member's status is %v old, want at least 2.5 s", age)
		}
		// Confirm that a long stall is detected. A suspicion lasts at most 32 s with 20 members.
		w.Agents[0].Place.Stall(time.Minute)
		members.Pass(55 * time.Second)
		for _, x := range w.Directors[0].Members() {
			if x.Name == w.Agents[0].Name && x.State != gossip.MemberDead {
				t.Errorf("%s is %s after a stall of 55 s, want dead", x.Name, x.State)
			}
		}
	})
}
