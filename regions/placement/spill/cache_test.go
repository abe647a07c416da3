package spill

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

// conversation returns a turn whose prompt has that many blocks: 5 KB for 32, and 330 KB for 100.
func conversation(id uint64, blocks int) core.Query {
	req := core.Query{Request: core.Request{Model: "llama", PromptBytes: prefix.Bytes(blocks)}}
	for i := range uint64(blocks) {
		req.Prefix = append(req.Prefix, (id<<8+i)*0x2545f4914f6cdd1d)
	}
	return req
}

// cachingAgent has the targets eu and ap, which are 80 and 150 ms away.
func cachingAgent() *Spiller {
	s := New(Options{Region: "us", Names: noNames, Agent: "us/a", Snapshot: known(nil), Prefixes: new(prefix.Index), Trips: func() []core.Trip {
		return []core.Trip{{A: "ap", B: "us", RTT: 150_000}, {A: "eu", B: "us", RTT: 80_000}}
	}})
	s.Heard(epoch, rowFrom("us", "llama", room("eu", 8), room("ap", 8)))
	return s
}

// serveIn spills a turn over to a region, whose engine reports that cached of 1,000 tokens were cached.
func serveIn(t *testing.T, s *Spiller, now time.Time, to core.RegionID, req core.Query, cached int) {
	t.Helper()
	req.AllowedRegions = []core.RegionID{to}
	l, ok := s.Spill(now, req, false)
	if !ok {
		t.Fatalf("no lease in %s", to)
	}
	l.Done(now, core.Outcome{End: core.EndServed, PromptTokens: 1000, CachedTokens: cached})
}

// localWith describes local pods that were sent a turn of that many blocks 10 s ago.
func localWith(blocks int) *prefix.Outlook {
	match := prefix.Match{Whole: prefix.Sent{Bytes: prefix.Bytes(blocks), Age: 10 * time.Second}, Continues: blocks > 0}
	return &prefix.Outlook{Longest: match, Cached: match.Whole.Bytes, BytesPerSecond: 50_000}
}

// warmest returns the target that the caches favor, or "" for the local region.
func warmest(s *Spiller, now time.Time, req core.Query, local *prefix.Outlook) core.RegionID {
	home := soonest.Region{Cached: local.Cached, Continues: local.Longest.Continues, Evicted: local.Evicted}
	targets, _ := s.Targets(now, &req, nil)
	return chosenID(soonest.Choose(&soonest.Request{PromptBytes: req.PromptBytes, BytesPerSecond: local.BytesPerSecond}, &home, targets, nil))
}

func chosenID(choice soonest.Choice, _ []soonest.Estimate) core.RegionID {
	if choice.Region == nil {
		return ""
	}
	return choice.Region.ID
}

func TestConversationFollowsItsCache(t *testing.T) {
	for name, c := range map[string]struct {
		there, here int // blocks of the latest turn in ap, and in the local region
		not         []core.RegionID
		want        core.RegionID
	}{
		"a long conversation":        {100, 0, nil, "ap"},
		"quicker to read again":      {32, 0, nil, ""},
		"most of it is here too":     {100, 99, nil, ""},
		"the region is not eligible": {100, 0, []core.RegionID{"ap"}, ""},
	} {
		s := cachingAgent()
		serveIn(t, s, epoch, "ap", conversation(1, c.there), 0)
		next := conversation(1, c.there+1)
		next.ExcludedRegions = c.not
		if got := warmest(s, at(10_000), next, localWith(c.here)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		if got := warmest(s, at(10_000), conversation(2, 100), localWith(0)); got != "" {
			t.Errorf("%s: a new conversation goes to %s", name, got)
		}
	}
}

func TestConversationsLeaveARegionThatEvictsThem(t *testing.T) {
	s, now := cachingAgent(), at(10_000)
	destination := func(blocks int, cached bool, evicted float64) core.RegionID {
		local := localWith(blocks)
		local.Evicted = evicted
		if !cached {
			local.Cached = 0
		}
		return warmest(s, now, conversation(1, blocks+1), local)
	}
	for name, c := range map[string]struct{ got, want core.RegionID }{
		"without evictions":            {destination(32, true, 0), ""},
		"a short conversation":         {destination(32, true, 50_000), "eu"},
		"a long one that is cached":    {destination(100, true, 50_000), ""},
		"a long one that was evicted":  {destination(100, false, 50_000), "eu"},
		"evictions cost less than RTT": {destination(100, false, 2000), ""},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %q, want %q", name, c.got, c.want)
		}
	}
	for id := range uint64(5) {
		serveIn(t, s, epoch, "eu", conversation(10+id, 100), 0)
		serveIn(t, s, now, "eu", conversation(10+id, 101), 1)
	}
	if got := destination(32, true, 50_000); got != "ap" {
		t.Errorf("got %q while eu evicts conversations too, want ap", got)
	}
}

func TestRoomsGiveWhatAllAgentsOfARegionReport(t *testing.T) {
	reports := append(known(map[core.RegionID]int32{"eu": 0})().Reports, known(map[core.RegionID]int32{"eu": 0})().Reports...)
	reports[1].Status.Agent = "eu/b"
	for i, newcomers := range []uint64{70, 200} {
		model := &reports[i].Status.Models[0]
		model.CacheTokens = 1000
		model.ContextTokens = 400
		model.NewcomerTokens = newcomers
	}
	s := cachingAgent()
	s.opts.Snapshot = func() core.Snapshot { return core.NewSnapshot(reports) }
	got := s.Rooms(epoch, &core.Query{Request: core.Request{Model: "llama"}})
	want := []conversations.Target{{Region: "eu", CacheTokens: 1000, ContextTokens: 400, NewcomerTokens: 200}}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestBacklogSpillsOnlyToASoonerRegion(t *testing.T) {
	for name, c := range map[string]struct {
		backlog, eu, ap time.Duration // eu and ap are the regions' times to first token
		only            []core.RegionID
		age             time.Duration // of the director's row
		want            core.RegionID
	}{
		"a short backlog":          {backlog: 400 * time.Millisecond},
		"a long backlog":           {backlog: time.Second, want: "eu"},
		"the nearest is as busy":   {backlog: time.Second, eu: time.Second, want: "ap"},
		"not worth the round trip": {backlog: time.Second, eu: time.Second, ap: 900 * time.Millisecond},
		"the directors are silent": {backlog: time.Second, age: 4 * time.Second},
		"bound to this region":     {backlog: time.Second, only: []core.RegionID{"us"}},
	} {
		reports := known(map[core.RegionID]int32{"ap": 140, "eu": 0})().Reports
		reports[0].Status.Models[0].TTFT = core.MicrosOf(c.ap)
		reports[1].Status.Models[0].TTFT = core.MicrosOf(c.eu)
		s := cachingAgent()
		s.opts.Snapshot = func() core.Snapshot { return core.NewSnapshot(reports) }
		targets, areCurrent := s.Targets(epoch.Add(c.age), &core.Query{Request: core.Request{Model: "llama", AllowedRegions: c.only}}, nil)
		var got core.RegionID
		if areCurrent {
			got = chosenID(soonest.Choose(&soonest.Request{}, &soonest.Region{Backlog: c.backlog}, targets, nil))
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
