package place_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// comparedPeer is a Spiller with one target, which it describes for a comparison.
type comparedPeer struct {
	elsewhere
	target   soonest.Region
	portable []bool // of each request that was counted
}

// idleEU returns a peer that helps, and has slots for the given regions.
func idleEU(room ...core.RegionID) *comparedPeer {
	return &comparedPeer{
		elsewhere: elsewhere{room: room},
		target:    soonest.Region{ID: "eu", RTT: 70 * time.Millisecond, Pods: 1, HasSlot: true, MayQueue: true, IsHelper: true},
	}
}

func (p *comparedPeer) Targets(_ time.Time, req *core.Query, into []soonest.Region) ([]soonest.Region, bool) {
	if slices.Contains(req.ExcludedRegions, p.target.ID) {
		return into, true
	}
	return append(into, p.target), true
}

func (*comparedPeer) Join(_ time.Time, _ core.Query, id core.RegionID) (*place.QueueLease, bool) {
	return &place.QueueLease{SpillLease: region(id), MayWait: true, IsFull: true}, true
}

func (p *comparedPeer) CountRequest(_ time.Time, req *core.Query, sample soonest.Sample) {
	p.portable = append(p.portable, sample.CanForward && !slices.Contains(req.ExcludedRegions, p.target.ID))
}

// crowdedPods reports a large batch, and frees a slot each second.
type crowdedPods struct{ *pool.Pool }

func (crowdedPods) Occupancy(time.Time, core.ModelName) (requests, pods int, service time.Duration) {
	return 40, 1, 10 * time.Second
}

func (crowdedPods) SlotInterval(core.ModelName) time.Duration { return time.Second }

func TestOnlyAPortableRequestLeavesForAFasterBatch(t *testing.T) {
	room := []core.RegionID{"eu", "eu"}
	stored := core.State{Kind: core.StateResponse, Creates: true}
	for name, c := range map[string]struct {
		req      core.Query
		room     []core.RegionID
		want     string
		portable []bool
	}{
		"a chat":              {core.Query{Request: core.Request{Replayable: true}}, room, "region eu", []bool{true}},
		"the region is full":  {core.Query{Request: core.Request{Replayable: true}}, nil, "pod a", []bool{true}},
		"a stored response":   {core.Query{Request: core.Request{Replayable: true, State: stored}}, room, "pod a", []bool{false}},
		"not repeatable":      {core.Query{}, room, "pod a", []bool{false}},
		"without a target":    {core.Query{Request: core.Request{Replayable: true}, ExcludedRegions: room}, room, "pod a", []bool{false}},
		"from another region": {core.Query{Request: core.Request{Replayable: true, From: "ap"}}, room, "pod a", nil},
	} {
		c.req.Model = llama
		c.req.PromptBytes = 80_000
		peer := idleEU(c.room...)
		places := &place.Places{Pool: crowdedPods{podsOf(8, "a")}, Spill: peer, SpilledIn: new(place.SpilledIn)}
		s := &place.Search{Places: places, Query: &c.req}
		for i, want := range []string{c.want, "pod a"} { // a retry stays here
			s.Begin(epoch)
			if got := word(s.Try(epoch, admit.QueueState{}), s); got != want || (s.Reason() == "faster-batch") != (want == "region eu") {
				t.Errorf("%s, attempt %d: got %s (%s), want %s", name, i+1, got, s.Reason(), want)
			}
		}
		if !slices.Equal(peer.portable, c.portable) {
			t.Errorf("%s: counted as %v, want %v", name, peer.portable, c.portable)
		}
	}
}

func TestOnlyAComparisonThatDecidesIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		pods  []core.PodID
		helps bool
		want  string
		times int
	}{
		"a faster batch":  {[]core.PodID{"a"}, true, "region eu", 2},
		"nothing to gain": {[]core.PodID{"a"}, false, "pod a", 0},
		"no local pod":    {nil, true, "region eu", 0},
	} {
		peer := idleEU("eu")
		if peer.target.IsHelper = c.helps; c.pods == nil {
			peer.target.Requests = 40 // as busy as this region seems
		}
		places := &place.Places{Pool: crowdedPods{podsOf(8, c.pods...)}, Spill: peer, SpilledIn: new(place.SpilledIn)}
		s := &place.Search{Places: places, Query: &core.Query{Request: core.Request{Model: llama, Replayable: true, PromptBytes: 80_000}}}
		s.Begin(epoch)
		if got := word(s.Try(epoch, admit.QueueState{}), s); got != c.want || len(s.Compared()) != c.times {
			t.Errorf("%s: got %s with the times %+v, want %s with %d", name, got, s.Compared(), c.want, c.times)
		}
	}
}

func TestOnlyANewRequestJoinsAShorterQueue(t *testing.T) {
	for name, c := range map[string]struct {
		line admit.QueueState
		want string
	}{
		"behind a short queue":      {admit.QueueState{Waiting: 2, Ahead: 2, Behind: true}, "wait"},
		"behind a long queue":       {admit.QueueState{Waiting: 20, Ahead: 20, Behind: true}, "region eu"},
		"behind a flood":            {admit.QueueState{Waiting: 80, Ahead: 80, Behind: true}, "wait"},
		"ahead of another's queue":  {admit.QueueState{Waiting: 20, Ahead: 1, Behind: true}, "wait"},
		"at the front of the queue": {admit.QueueState{Waiting: 20, Overflow: true}, "wait"},
	} {
		pods, peer := podsOf(1, "a"), idleEU()
		if !c.line.Behind { // a request that is behind others must leave even a free slot to them
			pods.Claim(epoch, core.Query{Request: core.Request{Model: llama}})
		}
		peer.target.HasSlot, peer.target.Requests, peer.target.Wait = false, 40, 2*time.Second
		places := &place.Places{Pool: crowdedPods{pods}, Spill: peer, SpilledIn: new(place.SpilledIn)}
		s := &place.Search{Places: places, Query: &core.Query{Request: core.Request{Model: llama, Replayable: true}}}
		s.Begin(epoch)
		if got := word(s.Try(epoch, c.line), s); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestRegionThatOverflowsHereGetsNothingUnlessItHelps(t *testing.T) {
	for helps, want := range map[bool]string{false: "wait", true: "region eu"} {
		pods, peer, guests := podsOf(1, "a"), idleEU("eu"), new(place.SpilledIn)
		pods.Claim(epoch, core.Query{Request: core.Request{Model: llama}})
		guests.Count(epoch, &core.Request{Model: llama, From: "eu"}, 1)
		peer.target.IsHelper = helps
		s := &place.Search{Places: &place.Places{Pool: crowdedPods{pods}, Spill: peer, SpilledIn: guests}, Query: &core.Query{Request: core.Request{Model: llama, Replayable: true}}}
		s.Begin(epoch)
		if got := word(s.Try(epoch, admit.QueueState{}), s); got != want {
			t.Errorf("helps is %t: got %s, want %s", helps, got, want)
		}
	}
}

func TestContinuationStaysWhereItsProbeRan(t *testing.T) {
	for want, room := range map[string][]core.RegionID{"pod a": nil, "region eu": {"eu"}} {
		peers := idleEU(room...)
		places := &place.Places{Pool: crowdedPods{podsOf(8, "a")}, Spill: peers, SpilledIn: new(place.SpilledIn)}
		s := &place.Search{Places: places, Query: &core.Query{Request: core.Request{Model: llama, Streams: true, Replayable: true, PromptBytes: 80_000}}}
		for _, step := range []string{"probe", "continuation"} {
			s.Begin(epoch)
			if got := word(s.Try(epoch, admit.QueueState{}), s); got != want {
				t.Errorf("the %s went to %s, want %s", step, got, want)
			}
			s.Probed()
			peers.room = []core.RegionID{"eu"}
		}
	}
}

func TestNewRequestKnowsThatItOvertakes(t *testing.T) {
	places := &place.Places{Pool: podsOf(1, "a"), SpilledIn: new(place.SpilledIn)}
	lines := admit.NewQueues(admit.DefaultOptions())
	for i, want := range []bool{false, false, true} { // the first runs, and the second heads the queue
		s := &place.Search{Places: places, Query: &core.Query{Request: core.Request{Model: llama}, Tried: []core.PodID{"b"}}}
		s.Begin(epoch)
		if _, err := lines.Offer(epoch, admit.NewEntry(s.Query), epoch, s.Try, nil); err != nil || s.Query.Overtakes != want {
			t.Errorf("request %d: Overtakes is %t; error: %v", i+1, s.Query.Overtakes, err)
		}
	}
}
