package place_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/admit"
	"github.com/rhumb-lb/rhumb/regions/internal/kvcache"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
)

// warmElsewhere is a Spiller whose region eu has every prompt cached, and none to read first.
type warmElsewhere struct{ elsewhere }

func (*warmElsewhere) Warmer(time.Time, regions.Request, *kvcache.Local) (regions.ID, bool) {
	return "eu", true
}

func (*warmElsewhere) Sooner(time.Time, regions.Request, time.Duration) (regions.ID, bool) {
	return "eu", true
}

func TestFollowCache(t *testing.T) {
	hashes, room := []uint64{1}, []regions.ID{"eu", "eu"}
	for name, c := range map[string]struct {
		req  regions.Request
		room []regions.ID
		want string
	}{
		"a conversation":      {regions.Request{Prefix: hashes, Replayable: true}, room, "region eu"},
		"the region is full":  {regions.Request{Prefix: hashes, Replayable: true}, nil, "pod a"},
		"not cache-aware":     {regions.Request{Replayable: true}, room, "pod a"},
		"a stream":            {regions.Request{Streams: true, Replayable: true}, room, "region eu"},
		"a stored response":   {regions.Request{Streams: true, Replayable: true, State: regions.State{Kind: regions.StateResponse, Creates: true}}, room, "pod a"},
		"not repeatable":      {regions.Request{Prefix: hashes}, room, "pod a"},
		"from another region": {regions.Request{Prefix: hashes, Replayable: true, From: "ap"}, room, "pod a"},
	} {
		c.req.Model = llama
		places := &place.Places{Pool: podsOf(8, "a"), Spill: &warmElsewhere{elsewhere{room: c.room}}, Guests: new(place.Guests)}
		s := &place.Search{Places: places, Request: &c.req}
		for i, want := range []string{c.want, "pod a"} { // a retry stays here
			s.Begin(epoch)
			if got := word(s.Try(epoch, admit.Line{}), s); got != want {
				t.Errorf("%s, attempt %d: got %s, want %s", name, i+1, got, want)
			}
		}
	}
}

func TestContinuationStaysWhereItsProbeRan(t *testing.T) {
	for want, room := range map[string][]regions.ID{"pod a": nil, "region eu": {"eu"}} {
		peers := &warmElsewhere{elsewhere{room: room}}
		places := &place.Places{Pool: podsOf(8, "a"), Spill: peers, Guests: new(place.Guests)}
		s := &place.Search{Places: places, Request: &regions.Request{Model: llama, Streams: true, Replayable: true}}
		for _, step := range []string{"probe", "continuation"} {
			s.Begin(epoch)
			if got := word(s.Try(epoch, admit.Line{}), s); got != want {
				t.Errorf("the %s went to %s, want %s", step, got, want)
			}
			s.Probed()
			peers.room = []regions.ID{"eu"}
		}
	}
}

func TestNewRequestKnowsThatItOvertakes(t *testing.T) {
	places := &place.Places{Pool: podsOf(1, "a"), Guests: new(place.Guests)}
	lines := admit.NewLines(admit.DefaultOptions())
	for i, want := range []bool{false, false, true} { // the first runs, and the second heads the queue
		s := &place.Search{Places: places, Request: &regions.Request{Model: llama, Tried: []regions.PodID{"b"}}}
		s.Begin(epoch)
		if _, err := lines.Offer(epoch, *s.Request, epoch, s.Try, nil); err != nil || s.Request.Overtakes != want {
			t.Errorf("request %d: Overtakes is %t; error: %v", i+1, s.Request.Overtakes, err)
		}
	}
}
