package soonest

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

func TestPortabilityFollowsTheRequestsWithoutFlapping(t *testing.T) {
	var traffic Traffic
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, phase := range []struct {
		name            string
		portable, stuck int // in each second
		service         time.Duration
		want            bool
	}{
		{"no requests", 0, 0, 0, true},
		{"a quarter are stuck", 3, 1, 5 * time.Second, true},
		{"half are stuck", 2, 2, 5 * time.Second, false},
		{"a quarter again", 3, 1, 5 * time.Second, false},
		{"a tenth", 9, 1, 5 * time.Second, true},
		{"all are stuck", 0, 1, 5 * time.Second, false},
		{"idle again", 0, 0, 5 * time.Second, true},
		{"nearly fast", 1, 0, 2200 * ms, true},
		{"fast", 1, 0, time.Second, false},
		{"nearly fast again", 1, 0, 2200 * ms, false},
		{"slow", 1, 0, 3 * time.Second, true},
	} {
		status := regions.ModelStatus{Residence: regions.MicrosOf(phase.service)}
		for range 300 {
			now = now.Add(time.Second)
			for i := range phase.portable + phase.stuck {
				traffic.Count(Sample{IsPortable: i < phase.portable})
			}
			traffic.Describe(now, &status)
		}
		if status.Portable != phase.want {
			t.Errorf("%s: portable is %t", phase.name, status.Portable)
		}
	}
	var status regions.ModelStatus
	traffic.Count(Sample{})
	if traffic.Describe(now, &status); !status.Portable {
		t.Error("one request has made the model stuck")
	}
}

func TestAFewLongTurnsAreConversations(t *testing.T) {
	var traffic Traffic
	var status regions.ModelStatus
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, phase := range []struct {
		oneIn, history int // of the requests, and its bytes
		want           bool
	}{{1, 2000, false}, {200, 50_000, false}, {20, 50_000, true}, {200, 50_000, true}, {5000, 50_000, false}} {
		for i := range 4000 {
			now = now.Add(100 * ms)
			elsewhere := Region{Continues: i%phase.oneIn == 0, Cached: phase.history}
			traffic.Count(Sample{IsPortable: true, ReliesOnCache: ReliesOnCache(&Region{}, []Region{elsewhere})})
			traffic.Describe(now, &status)
		}
		if status.Converses != phase.want {
			t.Errorf("%+v: got %t", phase, status.Converses)
		}
	}
}
