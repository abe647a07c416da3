package place_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/place/placetest"
	"github.com/rhumb-lb/rhumb/regions/placement/spill"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// plannedPeers is the real Spiller.
type plannedPeers struct {
	*spill.Spiller
	placetest.SameCopies
}

// pacedPods frees slots at a given interval.
type pacedPods struct {
	*pool.Pool
	interval time.Duration
}

func (p pacedPods) SlotInterval(core.ModelName) time.Duration { return p.interval }

func TestSpillsOnceWaitExceedsRoundTrip(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		interval, waited  time.Duration
		queued, nearSlots int
		state             core.State
		want              string
	}{
		"a slot is about to be free": {interval: 5 * ms, nearSlots: 1, want: "wait"},
		"slots are rarely freed":     {interval: 50 * ms, nearSlots: 1, want: "region near"},
		"many are queued":            {interval: 5 * ms, queued: 5, nearSlots: 1, want: "region near"},
		"no estimate":                {waited: 50 * ms, nearSlots: 1, want: "region near"},
		"only far has room":          {interval: 150 * ms, want: "wait"},
		"even far is sooner":         {interval: 250 * ms, want: "region far"},
		"the plan is old":            {waited: 4000 * ms, nearSlots: 1, want: "wait"},
		"its response is stored":     {interval: 250 * ms, state: core.State{Kind: core.StateResponse, Creates: true}, want: "wait"},
	} {
		peers := spill.New(spill.Options{
			Region: "a", Snapshot: func() core.Snapshot { return core.Snapshot{} },
			Names: func() *names.Table { return names.Of("") },
			Trips: func() []core.Trip {
				return []core.Trip{{A: "a", B: "near", RTT: 20_000}, {A: "a", B: "far", RTT: 200_000}}
			},
		})
		peers.Heard(epoch, core.SpillRow{Source: "a", Model: llama, Lifetime: time.Minute, Targets: []core.SpillTarget{
			{Region: "near", Budget: core.Slots(c.nearSlots)}, {Region: "far", Budget: core.Slots(1)},
		}})
		pods := podsOf(1, "a")
		pods.Claim(epoch, core.Query{Request: core.Request{Model: llama}})
		s := &place.Search{
			Places: &place.Places{Pool: pacedPods{pods, c.interval}, Spill: plannedPeers{Spiller: peers}, SpilledIn: new(place.SpilledIn)},
			Query:  &core.Query{Request: core.Request{Model: llama, Replayable: true, State: c.state}},
		}
		s.Begin(epoch)
		if got := word(s.Try(epoch.Add(c.waited), admit.QueueState{Waiting: c.queued}), s); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
