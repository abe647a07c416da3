package soonest

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const ms = time.Millisecond

// scene has a question on a document at a home region with 12 requests on each of four pods, and one target with two on each.
type scene struct {
	req          Request
	home, target Region
}

func newScene() scene {
	return scene{
		req:    Request{PromptBytes: 80_000, BytesPerSecond: 64_000},
		home:   Region{Pods: 4, Requests: 48, Service: 10 * time.Second},
		target: Region{ID: "us", RTT: 70 * ms, Pods: 4, Requests: 8, Service: 7 * time.Second, HasSlot: true, MayQueue: true, IsHelper: true},
	}
}

func (s *scene) choose(targets ...Region) Choice {
	choice, _ := Choose(&s.req, &s.home, targets, nil)
	return choice
}

func TestOtherWeightsGetOnlyWhatTheCachesCannotHold(t *testing.T) {
	overfill := func(s *scene) {
		s.setConversation(nil)
		s.setFills(1.1, 0.1)
		s.target.HasCacheRoom = true
	}
	for name, c := range map[string]struct {
		change func(*scene)
		leaves bool
	}{
		"faster batch": {func(*scene) {}, false},
		"cached there": {func(s *scene) { s.setConversation(&s.target) }, false},
		"shorter wait": {func(s *scene) { s.home.Wait = 400 * ms }, false},
		"tight caches": {overfill, false},
		"full caches": {func(s *scene) {
			overfill(s)
			s.req.IsHeld = true
		}, true},
	} {
		s := newScene()
		c.change(&s)
		if s.choose(s.target).Region == nil {
			t.Errorf("%s: the request does not leave for the same weights", name)
		}
		s.target.OtherWeights = true
		if leaves := s.choose(s.target).Region != nil; leaves != c.leaves {
			t.Errorf("%s: leaves for other weights: %v", name, leaves)
		}
	}
}

func (s *scene) setRequests(home, target float64) { s.home.Requests, s.target.Requests = home, target }

// setConversation makes the request a long conversation, whose history the given region has. That may be nil.
func (s *scene) setConversation(holder *Region) {
	s.req.PromptBytes, s.req.Tokens = 300_000, 75_000
	if holder != nil {
		holder.Cached, holder.Continues = 290_000, true
	}
}

// setBusyDocument gives the home region a document with many questions, the last of which this one seems to continue.
func (s *scene) setBusyDocument() {
	s.req.SharedUses = 8
	s.home.Cached, s.home.Continues = 72_000, true
}

// setPaces gives the time that each region's pods take for the same work.
func (s *scene) setPaces(home, target int) {
	speed := func(t int) core.Speed {
		pace := time.Duration(t) * ms
		return core.Speed{Paces: [4]time.Duration{pace, pace, pace, pace}, Took: 1}
	}
	s.home.Speed, s.target.Speed = speed(home), speed(target)
}

// setUnprovenSlowdown makes the target's pods take twice as long under all assumptions about the work but one.
func (s *scene) setUnprovenSlowdown() {
	s.setPaces(1, 2)
	s.target.Speed.Paces[0] = ms
}

// setMoved makes the request a turn of a conversation that has moved to the target, which is as busy as the home region.
func (s *scene) setMoved() {
	s.setConversation(&s.target)
	s.setRequests(24, 24)
	s.target.HasConversation, s.target.Sent = true, 12
}

func (s *scene) setFills(home, target float64) {
	const size = 1_280_000
	s.home.Room, s.target.Room = Room{Size: size, Used: home * size}, Room{Size: size, Used: target * size}
}

// setQueues fills both regions, and gives their waits in service times.
func (s *scene) setQueues(home, target float64) {
	s.setRequests(48, 48)
	s.req.MayQueue = true
	s.target.HasSlot = false
	s.home.Wait, s.target.Wait = time.Duration(home*float64(s.home.Service)), time.Duration(target*float64(s.home.Service))
}

func TestAConversationDoesNotAlternateBetweenTargets(t *testing.T) {
	s := newScene()
	s.setMoved()
	s.target.RTT = 200 * ms
	nearer := s.target
	nearer.ID, nearer.RTT, nearer.Requests, nearer.HasConversation, nearer.Cached = "near", 20*ms, 4, false, 280_000
	for _, targets := range [][]Region{{s.target, nearer}, {nearer, s.target}} {
		if got := s.choose(targets...).Region; got == nil || got.ID != s.target.ID {
			t.Errorf("the turn goes to %+v", got)
		}
	}
	s.setPaces(1, 6)
	nearer.Speed = s.home.Speed
	if got := s.choose(s.target, nearer).Region; got == nil || got.ID != nearer.ID {
		t.Errorf("after its region has turned slow, the turn goes to %+v", got)
	}
}

func TestChoose(t *testing.T) {
	const stays Reason = ""
	for name, c := range map[string]struct {
		change func(*scene)
		want   Reason
	}{
		"a much smaller batch":            {func(*scene) {}, FasterBatch},
		"a difference within the margin":  {func(s *scene) { s.setRequests(32, 22) }, stays},
		"earlier moves have evened out":   {func(s *scene) { s.setRequests(28, 28); s.target.Sent = 22 }, stays},
		"as many requests for each pod":   {func(s *scene) { s.home.Pods = 24 }, stays},
		"a light load of short prompts":   {func(s *scene) { s.setRequests(12, 0); s.req.PromptBytes = 2000 }, stays},
		"short prompts in slowed batches": {func(s *scene) { s.req.PromptBytes, s.home.Crowding = 2000, 0.05 }, FasterBatch},
		"not if batches cost little":      {func(s *scene) { s.req.PromptBytes, s.home.Crowding = 2000, 0.01 }, stays},
		"a target that does not help":     {func(s *scene) { s.target.IsHelper = false }, stays},
		"a barred target":                 {func(s *scene) { s.target.Barred = true }, stays},
		"a target with slow pods":         {func(s *scene) { s.setPaces(1, 2) }, stays},
		"a fast model":                    {func(s *scene) { s.home.Service, s.target.Service = 150*ms, 100*ms }, stays},
		"a long upload":                   {func(s *scene) { s.target.Upload = 5 * time.Second }, stays},
		"an unknown service time":         {func(s *scene) { s.home.Service = 0 }, stays},
		"no slot there, and one at home":  {func(s *scene) { s.target.HasSlot = false }, stays},

		"a short prompt leaves slow pods":    {func(s *scene) { s.setPaces(4, 1); s.req.PromptBytes = 2000 }, FasterBatch},
		"unless the target is as slow now":   {func(s *scene) { s.setPaces(4, 1); s.req.PromptBytes, s.target.Service = 2000, s.home.Service }, stays},
		"an idle region keeps it as a trial": {func(s *scene) { s.setPaces(4, 1); s.setRequests(0, 0) }, stays},
		"a crowd undoes faster pods at once": {func(s *scene) { s.setPaces(2, 1); s.setRequests(1, 52); s.home.Crowding = 0.1 }, stays},
		"slow pods that drain are left too":  {func(s *scene) { s.setPaces(4, 1); s.req.PromptBytes, s.home.Pods = 2000, 0 }, FasterBatch},

		"pods that seem slow undo a smaller batch": {func(s *scene) { s.setUnprovenSlowdown(); s.setRequests(48, 16) }, stays},
		"but still shorten a wait":                 {func(s *scene) { s.setUnprovenSlowdown(); s.setRequests(48, 16); s.home.Wait = 100 * ms }, ShorterWait},
		"and keep a moved conversation":            {func(s *scene) { s.setMoved(); s.setUnprovenSlowdown() }, CachedThere},

		"a document is copied for a large gain": {func(s *scene) { s.home.Cached = 72_000 }, FasterBatch},
		"but not for a small one":               {func(s *scene) { s.home.Cached = 72_000; s.setRequests(36, 16) }, stays},
		"a busy document is copied for less":    {func(s *scene) { s.setBusyDocument(); s.setRequests(36, 16) }, FasterBatch},
		"not within the margin":                 {func(s *scene) { s.setBusyDocument(); s.setRequests(32, 22) }, stays},
		"a document returns when the rush ends": {func(s *scene) { s.target.Cached = 72_000; s.setRequests(8, 8) }, stays},

		"a conversation keeps its cache":       {func(s *scene) { s.setConversation(&s.home) }, stays},
		"also in a region that has grown busy": {func(s *scene) { s.setConversation(&s.target); s.setRequests(8, 12) }, CachedThere},
		"also if its system prompt is at home": {func(s *scene) {
			s.setRequests(8, 8)
			s.req.SharedUses = 8
			s.home.Cached = 20_000
			s.target.Cached, s.target.Continues = 79_000, true
		}, CachedThere},
		"also if that region no longer helps":    {func(s *scene) { s.setConversation(&s.target); s.target.IsHelper = false }, CachedThere},
		"a new conversation goes to free caches": {func(s *scene) { s.setConversation(nil); s.setRequests(8, 8); s.setFills(0.8, 0.2) }, CacheRoom},
		"not while the local ones are ample":     {func(s *scene) { s.setConversation(nil); s.setRequests(8, 8); s.setFills(0.45, 0.1) }, stays},
		"nor for a difference within chance":     {func(s *scene) { s.setConversation(nil); s.setRequests(8, 8); s.setFills(0.8, 0.6) }, stays},
		"overflowing caches need no helper": {func(s *scene) {
			s.setConversation(&s.home)
			s.setFills(0.97, 0.85)
			s.target.IsHelper, s.target.HasCacheRoom = false, true
		}, CacheRoom},
		"evictions move a conversation":   {func(s *scene) { s.setConversation(&s.home); s.home.Evicted = 100_000 }, CacheRoom},
		"not to a region that is as busy": {func(s *scene) { s.setConversation(&s.home); s.home.Evicted = 100_000; s.setRequests(20, 16) }, stays},

		"a moved conversation stays":            {(*scene).setMoved, CachedThere},
		"also without a free slot there":        {func(s *scene) { s.setMoved(); s.target.HasSlot = false }, CachedThere},
		"also if chance has filled that region": {func(s *scene) { s.setMoved(); s.setRequests(14, 30) }, CachedThere},
		"also if home could read it at once":    {func(s *scene) { s.setMoved(); s.req.BytesPerSecond = 1e6 }, CachedThere},
		"it returns from a crowd":               {func(s *scene) { s.setMoved(); s.setRequests(8, 80) }, stays},
		"it returns from slow pods":             {func(s *scene) { s.setMoved(); s.setPaces(2, 3); s.target.IsHelper = false }, stays},
		"it returns from a slow link":           {func(s *scene) { s.setMoved(); s.target.Upload = 3 * time.Second }, stays},
		"it does not return to full caches": {func(s *scene) {
			s.setMoved()
			s.setFills(1, 0.5)
			s.target.Upload, s.target.HasCacheRoom = 3*time.Second, true
		}, CachedThere},
		"a conversation leaves slow pods":              {func(s *scene) { s.setConversation(&s.home); s.setRequests(8, 8); s.setPaces(2, 1) }, FasterBatch},
		"even for a fuller batch that is still faster": {func(s *scene) { s.setConversation(&s.home); s.setRequests(8, 48); s.setPaces(2, 1) }, FasterBatch},

		"a wait beyond the round trip":       {func(s *scene) { s.target.IsHelper = false; s.home.Wait = 100 * ms }, ShorterWait},
		"a wait that slow pods would undo":   {func(s *scene) { s.target.IsHelper = false; s.home.Wait = 5 * time.Second; s.setPaces(1, 2) }, stays},
		"a wait below it":                    {func(s *scene) { s.target.IsHelper = false; s.home.Wait = 50 * ms }, stays},
		"one turn of a short chat may visit": {func(s *scene) { s.target.IsHelper = false; s.home.Wait = 100 * ms; s.home.Continues = true }, ShorterWait},
		"a much shorter queue":               {func(s *scene) { s.setQueues(2, 0.5) }, ShorterWait},
		"a similar queue":                    {func(s *scene) { s.setQueues(1.1, 1) }, stays},
		"a flood stays in its own queue":     {func(s *scene) { s.setQueues(7, 0) }, stays},
		"a flood takes a free slot":          {func(s *scene) { s.setQueues(7, 0); s.target.HasSlot = true }, ShorterWait},
		"long queues even out":               {func(s *scene) { s.setQueues(8, 6) }, ShorterWait},
		"not if the guests make the queue":   {func(s *scene) { s.setQueues(8, 6); s.target.Sent = s.target.Requests / 2 }, stays},
		"nor if the wait here runs away":     {func(s *scene) { s.setQueues(15, 6) }, stays},
		"a queue that may not be joined":     {func(s *scene) { s.setQueues(2, 0.5); s.target.MayQueue = false }, stays},
		"a request that has already queued":  {func(s *scene) { s.setQueues(2, 0.5); s.req.MayQueue = false }, stays},
		"a queue that does not help":         {func(s *scene) { s.setQueues(2, 0.5); s.target.IsHelper = false }, stays},
	} {
		s := newScene()
		c.change(&s)
		if got := s.choose(s.target); got.Reason != c.want || (got.Region == nil) != (c.want == stays) {
			t.Errorf("%s: got %+v, want %q", name, got, c.want)
		}
	}
}

func TestRequestsFillTheTargetsEvenly(t *testing.T) {
	s := newScene()
	far := s.target
	far.ID, far.RTT = "tokyo", 200*ms
	targets := []Region{s.target, far}
	for range 42 {
		if to := s.choose(targets...).Region; to != nil {
			to.Requests++
			to.Sent++
		} else {
			s.home.Requests++
		}
	}
	if us, tokyo := targets[0].Requests, targets[1].Requests; s.home.Requests != 48 || us < tokyo || us > tokyo+4 {
		t.Errorf("home has %v requests, us %v and tokyo %v", s.home.Requests, us, tokyo)
	}
}

func TestEveryRegionHasAnEstimateOrAnExclusion(t *testing.T) {
	s := newScene()
	full, barred := s.target, s.target
	full.ID, full.HasSlot = "full", false
	barred.ID, barred.Barred = "barred", true
	choice, got := Choose(&s.req, &s.home, []Region{full, s.target, barred}, nil)
	if len(got) != 4 || got[1] != (Estimate{Region: "full", Excluded: NoSlot}) || got[3] != (Estimate{Region: "barred", Excluded: Barred}) {
		t.Fatalf("compared %+v", got)
	}
	if got[0] != (Estimate{Reading: 1.25, Generation: 10}) || got[2].Travel != 0.07 || got[2].Margin != 1.5 {
		t.Errorf("at home %+v, and in the target %+v", got[0], got[2])
	}
	if choice.Region.ID != got[2].Region || got[2].Total() >= got[0].Total() {
		t.Errorf("chose %s among %+v", choice.Region.ID, got)
	}
}
