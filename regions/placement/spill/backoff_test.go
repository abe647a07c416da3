package spill

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

func TestFullRegionIsRarelyAskedAndSoonUsedAgain(t *testing.T) {
	s := usAgent("us/a", known(nil))
	s.Heard(at(0), rowFrom("us", "llama", room("eu", 20)))
	take := func(ms int) (leases []place.SpillLease) {
		for {
			l, ok := s.Spill(at(ms), core.Query{Request: core.Request{Model: "llama"}}, false)
			if !ok {
				return leases
			}
			leases = append(leases, l)
		}
	}
	refuse := func(ms int, leases []place.SpillLease) int {
		for _, l := range leases {
			l.Done(at(ms), core.Outcome{End: core.EndNotStarted})
		}
		return len(leases)
	}
	first := take(0)
	refuse(10, first[1:])
	asked := 0
	for ms := 50; ms < 20_000; ms += 50 {
		asked += refuse(ms+10, take(ms))
	}
	if asked < 9 || asked > 13 {
		t.Errorf("asked %d times in 20 s, want about every 2 s", asked)
	}
	first[0].Done(at(20_000), core.Outcome{End: core.EndServed})
	if replaced, later := len(take(20_000)), len(take(23_000)); replaced != 1 || later != 19 {
		t.Errorf("%d requests replace one that ended, and %d follow within 3 s; want 1 and 19", replaced, later)
	}
}

func TestLowRefusalDoesNotStopOthers(t *testing.T) {
	s := usAgent("us/a", known(map[core.RegionID]int32{"eu": 10, "ap": 100}))
	row := rowFrom("us", "llama", room("eu", 1))
	row.Further = []core.SpillTarget{room("ap", 4)}
	s.Heard(at(0), row)
	low, user := core.Query{Request: core.Request{Model: "llama", Class: core.ClassLow}}, core.Query{Request: core.Request{Model: "llama"}}
	l, _ := s.Spill(at(0), low, false)
	l.Done(at(1), core.Outcome{End: core.EndNotStarted})
	if l, ok := s.Spill(at(2), low, false); !ok || l.Region() != "ap" {
		t.Error("the low request did not go on to the distant region")
	}
	if l, ok := s.Spill(at(2), user, false); !ok || l.Region() != "eu" {
		t.Error("the user was kept from the near region")
	}
	if _, ok := s.Spill(at(2), user, false); ok {
		t.Error("a user went to the distant region")
	}
	if all, low := s.Out()["llama"], s.LowOut()["llama"]; all != 2000 || low != 1000 {
		t.Errorf("%d milli-slots are out, and %d are low", all, low)
	}
}
