package soonest

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestPortabilityFollowsTheRequestsWithoutFlapping(t *testing.T) {
	var traffic Traffic
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, phase := range []struct {
		name              string
		canForward, stuck int // in each second
		service           time.Duration
		want              bool
	}{
		{"no requests", 0, 0, 0, true},
		{"a sixth are stuck", 5, 1, 5 * time.Second, true},
		{"a third", 2, 1, 5 * time.Second, false},
		{"a sixth again", 5, 1, 5 * time.Second, false},
		{"a twentieth", 19, 1, 5 * time.Second, true},
		{"all are stuck", 0, 1, 5 * time.Second, false},
		{"idle again", 0, 0, 5 * time.Second, true},
		{"nearly fast", 1, 0, 2200 * ms, true},
		{"fast", 1, 0, time.Second, false},
		{"nearly fast again", 1, 0, 2200 * ms, false},
		{"slow", 1, 0, 3 * time.Second, true},
	} {
		status := core.ModelStatus{Residence: core.MicrosOf(phase.service)}
		for range 300 {
			now = now.Add(time.Second)
			for i := range phase.canForward + phase.stuck {
				traffic.Count(Sample{CanForward: i < phase.canForward})
			}
			traffic.Describe(now, &status)
		}
		if status.CanForward != phase.want {
			t.Errorf("%s: portable is %t", phase.name, status.CanForward)
		}
	}
	var status core.ModelStatus
	traffic.Count(Sample{})
	if traffic.Describe(now, &status); !status.CanForward {
		t.Error("one request has made the model stuck")
	}
}

// feed counts ten requests a second for seven minutes, and returns the last status.
func feed(traffic *Traffic, sample func(i int) Sample) (status core.ModelStatus) {
	for i := range 4200 {
		traffic.Count(sample(i))
		traffic.Describe(traffic.faded.Add(100*ms), &status)
	}
	return status
}

func TestAnchorFollowsTheConversationsThatCanBeForwarded(t *testing.T) {
	var traffic Traffic
	for _, phase := range []struct {
		oneIn, history int // of the requests, and its bytes
		stuckInTen     int
		want           core.Permille
	}{{1, 2000, 0, 0}, {50, 50_000, 0, 100}, {4, 50_000, 0, 1000}, {4, 50_000, 4, 600}, {1, 50_000, 10, 0}, {12, 50_000, 0, 400}, {5000, 50_000, 0, 0}} {
		status := feed(&traffic, func(i int) Sample {
			elsewhere := Region{Continues: i%phase.oneIn == 0, Cached: phase.history}
			return Sample{CanForward: i%10 >= phase.stuckInTen, ReliesOnCache: ReliesOnCache(&Region{}, []Region{elsewhere})}
		})
		if status.StickyShare != phase.want {
			t.Errorf("%+v: the anchor is %d", phase, status.StickyShare)
		}
	}
}

func TestBusyNetworkIsNotCalledBackOnceItHasMoved(t *testing.T) {
	var traffic Traffic
	status := feed(&traffic, func(int) Sample { return Sample{Network: 1, ReliesOnCache: true} })
	for second := range 600 {
		traffic.Count(Sample{Network: 2})
		if traffic.Describe(traffic.faded.Add(time.Second), &status); len(status.Conversing.All()) > 0 {
			t.Fatalf("it is held after %d s", second)
		}
	}
}

func TestOnlyAFewConversingNetworksStay(t *testing.T) {
	var traffic Traffic
	for _, phase := range []struct {
		name   string
		sample func(i int) (network int, isTurn bool)
		want   int
	}{
		{"one of 50", func(i int) (int, bool) { return i % 50, i%50 == 7 }, 1},
		{"its conversation has ended", func(i int) (int, bool) { return i % 50, false }, 0},
		{"one that sends most requests", func(i int) (int, bool) { return max(0, i%50-40), i%50 == 0 }, 0},
		{"all of five", func(i int) (int, bool) { return i % 5, true }, 2},
		{"all of 50", func(i int) (int, bool) { return i % 50, true }, len(core.NetworkTags{})},
	} {
		status := feed(&traffic, func(i int) Sample {
			network, isTurn := phase.sample(i)
			return Sample{Network: core.NetworkTag(1 + network), ReliesOnCache: isTurn}
		})
		if got := status.Conversing.All(); len(got) != phase.want || phase.want == 1 && got[0] != 8 {
			t.Errorf("%s: the networks %v stay, want %d of them", phase.name, got, phase.want)
		}
	}
}
