package capacitycap

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

var noon = time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)

func TestNext(t *testing.T) {
	type step struct {
		after    time.Duration
		claimed  int
		pods     int
		inFlight int
		queued   int
		idle     bool // nothing is completed
		want     int
	}
	for name, steps := range map[string][]step{
		"a new region begins with one pod, and doubles as work follows": {
			{claimed: 240, pods: 10, want: 24},
			{after: time.Second, claimed: 240, pods: 10, inFlight: 24, want: 48},
			{after: time.Second, claimed: 240, pods: 10, inFlight: 48, want: 48}, // too soon
			{after: Delay, claimed: 240, pods: 10, inFlight: 20, want: 96},
			{after: Delay, claimed: 240, pods: 10, inFlight: 60, want: 192},
			{after: Delay, claimed: 240, pods: 10, inFlight: 10, want: 192}, // it has little to do
			{after: Delay, claimed: 240, pods: 10, inFlight: 100, want: 384},
		},
		"growth stops when a queue builds": {
			{claimed: 240, pods: 10, want: 24},
			{after: Delay, claimed: 240, pods: 10, inFlight: 24, want: 48},
			{after: Delay, claimed: 240, pods: 10, inFlight: 26, queued: 20, want: 52},
			{after: Delay, claimed: 240, pods: 10, inFlight: 26, queued: 20, want: 52},
		},
		"an idle region stays at one pod": {
			{claimed: 240, pods: 10, want: 24},
			{after: time.Hour, claimed: 240, pods: 10, want: 24},
		},
		"requests that never complete prove nothing": {
			{claimed: 240, pods: 10, want: 24},
			{after: Delay, claimed: 240, pods: 10, inFlight: 24, idle: true, want: 24},
		},
		"false reports double the capacity only once per delay": {
			{claimed: 1_000_000, pods: 1, want: 1024},
			{after: time.Second, claimed: 1_000_000, pods: 1, inFlight: 1_000_000, want: 2048},
			{after: time.Second, claimed: 1_000_000, pods: 1, inFlight: 1_000_000, want: 2048},
			{after: Delay, claimed: 1_000_000, pods: 1, inFlight: 1_000_000, want: 4096},
		},
		"a misconfiguration is capped at twice the weekly peak": {
			{claimed: 24, pods: 1, inFlight: 20, want: 24},
			{after: time.Hour, claimed: 24, pods: 1, inFlight: 20, want: 48},
			{after: 24 * time.Hour, claimed: 24, pods: 1, inFlight: 3, want: 48},
			{after: 5 * 24 * time.Hour, claimed: 960, pods: 40, inFlight: 3, want: 48},
			{after: 24 * time.Hour, claimed: 960, pods: 40, inFlight: 3, want: 24}, // one pod: the peak has expired
		},
		"pods that turn out larger count at once": {
			{claimed: 4, pods: 1, want: 4},
			{after: time.Second, claimed: 24, pods: 1, want: 24},
		},
		"none claimed": {{want: 0}, {after: time.Second, claimed: 48, pods: 2, want: 24}},
	} {
		t.Run(name, func(t *testing.T) {
			now, a := noon, Account{}
			for i, s := range steps {
				now = now.Add(s.after)
				a = a.Next(Work{Claimed: core.Slots(s.claimed), Pods: s.pods, InFlight: core.Slots(s.inFlight), Queued: core.Slots(s.queued), Completed: !s.idle}, now)
				if a.Granted != core.Slots(s.want) {
					t.Fatalf("step %d: granted %d thousandths, want %d slots", i+1, a.Granted, s.want)
				}
			}
		})
	}
}

// snapshotOf returns a snapshot with one agent per region.
func snapshotOf(now time.Time, version uint64, slots map[core.RegionID]int, inFlight uint32) core.Snapshot {
	var all []core.Report
	for id, n := range slots {
		all = append(all, core.Report{Heard: now, Status: &core.Status{
			Agent: core.AgentID(id), Region: id, Epoch: 1, Version: version,
			Models: []core.ModelStatus{{Name: "llama", Slots: core.Slots(n), Pods: core.PodCounts{Ready: uint16(max(1, n/24))}, InFlight: inFlight, Completions: version}},
		}})
	}
	return core.NewSnapshot(all)
}

func slotsOf(s core.Snapshot, id core.RegionID) int {
	for _, r := range s.Regions() {
		if r.ID == id {
			return int(r.Models[0].Slots / 1000)
		}
	}
	return -1
}

// TestTake checks that regions present at bootstrap are trusted, later ones must earn capacity, and a false claim
// affects no other region.
func TestTake(t *testing.T) {
	l, now := New(nil), noon
	claims := map[core.RegionID]int{"eu-west": 144, "us-east": 144}
	first := snapshotOf(now, 1, claims, 80)
	if got := l.Take(first, now); slotsOf(got, "eu-west") != 144 || !same(got, first) {
		t.Errorf("eu-west has %d slots, want its 144 in the same snapshot", slotsOf(got, "eu-west"))
	}
	now = now.Add(2 * bootstrapPeriod)
	l.Take(snapshotOf(now, 2, claims, 80), now)
	now = now.Add(time.Second)
	claims["us-east"], claims["ap-northeast"] = 1_000_000, 240
	lie := snapshotOf(now, 3, claims, 80)
	got := l.Take(lie, now)
	if eu, us, ap := slotsOf(got, "eu-west"), slotsOf(got, "us-east"), slotsOf(got, "ap-northeast"); eu != 144 || us > 2*144 || ap != 24 {
		t.Errorf("eu-west has %d slots, us-east %d, ap-northeast %d; want 144, 288 at most, and one pod's 24", eu, us, ap)
	}
	if slotsOf(lie, "us-east") != 1_000_000 {
		t.Error("the shared status was changed")
	}

	// Accounts survive a restart, even for a silent region.
	l = New(l.Accounts())
	if got := l.Take(snapshotOf(now, 4, map[core.RegionID]int{"eu-west": 144}, 0), now); slotsOf(got, "eu-west") != 144 {
		t.Errorf("after a restart eu-west has %d slots", slotsOf(got, "eu-west"))
	}
	if got := l.Take(snapshotOf(now, 5, claims, 0), now); slotsOf(got, "ap-northeast") != 24 {
		t.Errorf("after a restart ap-northeast has %d slots", slotsOf(got, "ap-northeast"))
	}
}

// TestLedgerIsBounded checks that a region cannot grow the ledger without limit.
func TestLedgerIsBounded(t *testing.T) {
	l := New(nil)
	for i := range 600 {
		now := noon.Add(time.Duration(i) * time.Second)
		s := snapshotOf(now, uint64(i+1), map[core.RegionID]int{"eu-west": 24}, 1)
		name := core.ModelName(slices.Repeat([]byte{'a'}, i%100+1))
		status := *s.Reports[0].Status
		status.Models = []core.ModelStatus{{Name: name + core.ModelName(rune('a'+i/100)), Slots: 1000}}
		l.Take(core.NewSnapshot([]core.Report{{Status: &status, Heard: now}}), now)
	}
	if n := len(l.Accounts()); n > maxModels+1 {
		t.Errorf("%d accounts of one region", n)
	}
}
