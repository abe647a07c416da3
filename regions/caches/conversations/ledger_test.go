package conversations

import (
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/cachesize"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

const k = 1000

var onePod = []Pod{{Name: 1, Tokens: 1000 * k}}

// prompt returns a request of a conversation, whose first tokens all conversations share.
func prompt(conversation, tokens, shared int) *core.Request {
	req := &core.Request{Model: "m", PromptBytes: 4 * tokens}
	for n := 1; prefix.Bytes(n) <= req.PromptBytes; n++ {
		text := uint64(1 + conversation)
		if prefix.Bytes(n) <= 4*shared {
			text = 0
		}
		req.Prefix = append(req.Prefix, rand.NewPCG(text, uint64(n)).Uint64())
	}
	return req
}

// region is two agents in front of the same pods.
type region struct {
	now      time.Time
	a, b     *Ledger
	overflow Overflow
	pods     []Pod
	meters   map[*Ledger]*cachesize.Estimator // of the first pod
	cut      bool                             // reports are lost
	ids      uint64
	sender   uint32 // of new requests
}

func newRegion(overflow Overflow) *region {
	r := &region{now: time.Unix(1e9, 0), a: new(Ledger), b: new(Ledger), overflow: overflow, pods: onePod}
	r.pass(time.Second)
	return r
}

func (r *region) pass(d time.Duration) {
	for range d / time.Second {
		r.now = r.now.Add(time.Second)
		for _, pair := range [][2]*Ledger{{r.a, r.b}, {r.b, r.a}} {
			if report := pair[0].AppendReport(nil, r.now, 1); !r.cut {
				_ = Merge(r.now, report, func(Name) *Ledger { return pair[1] })
			}
		}
		for _, l := range []*Ledger{r.a, r.b} {
			pods := slices.Clone(r.pods)
			if meter := r.meters[l]; meter != nil {
				pods[0].Meter = meter
			}
			l.Update(r.now, r.overflow, pods)
		}
	}
}

// send starts a request unless it is held back.
func (r *region) send(l *Ledger, req *core.Request) *Turn {
	t := r.arrive(l, req)
	if !t.IsHeld() {
		l.Start(r.now, t, 1)
	}
	return t
}

func (r *region) arrive(l *Ledger, req *core.Request) *Turn {
	r.ids++
	t := l.Arrive(r.now, r.ids, r.sender, req)
	l.Hold(r.now, t, func(Name) bool { return true })
	return t
}

func (r *region) end(l *Ledger, turns ...*Turn) {
	for _, t := range turns {
		l.End(r.now, t, &core.Outcome{End: core.EndServed})
	}
}

// converse returns the running second turns, at agent a, of conversations of 100,000 tokens that began at agent b.
func (r *region) converse(count, shared int) (turns []*Turn) {
	for i := range count {
		r.end(r.b, r.send(r.b, prompt(i, 99*k, shared)))
	}
	r.pass(20 * time.Second)
	for i := range count {
		turns = append(turns, r.send(r.a, prompt(i, 100*k, shared)))
	}
	r.pass(time.Second)
	return turns
}

func (r *region) wantUsage(t *testing.T, when string, tokens float64) {
	t.Helper()
	var pods float64
	for _, l := range []*Ledger{r.a, r.b} {
		status := core.ModelStatus{Pods: core.PodCounts{Ready: 1}}
		l.Describe(&status)
		if math.Abs(float64(status.ContextTokens)-tokens) > tokens/20 {
			t.Errorf("%s: contexts of %d tokens, want %.0f", when, status.ContextTokens, tokens)
		}
		own, _ := l.Demand()
		pods += own
	}
	if math.Abs(pods*1000*k-tokens) > tokens/20 {
		t.Errorf("%s: a demand of %.2f pods for %.0f tokens", when, pods, tokens)
	}
}

func TestConversationsCountUntilTheyEnd(t *testing.T) {
	r := newRegion(Spill)
	r.end(r.a, r.converse(15, 0)...)
	r.pass(30 * time.Second)
	r.wantUsage(t, "between turns", 1500*k)
	r.pass(15 * time.Second)
	r.wantUsage(t, "after twice their pause", 0)
	r.pass(remembered)
	if n := len(r.a.turns) + len(r.b.byID) + len(r.a.byAnchor) + r.b.caches[0].placed.blocks.used; n > 0 {
		t.Errorf("%d entries are left", n)
	}
}

func TestSharedTextCountsOnce(t *testing.T) {
	r := newRegion(Spill)
	r.converse(10, 50*k)
	r.wantUsage(t, "with a common half", 550*k)
}

func TestEnginesCorrectTheEstimate(t *testing.T) {
	r := newRegion(Spill)
	turns := r.converse(2, 0)
	r.a.End(r.now, turns[0], &core.Outcome{End: core.EndServed, PromptTokens: 150 * k})
	r.a.End(r.now, turns[1], &core.Outcome{End: core.EndFailed})
	for range 2 {
		r.end(r.a, r.send(r.a, prompt(7, 100*k, 0)))
		r.pass(time.Second)
	}
	r.wantUsage(t, "after a count, a rejection and a repeated document", 150*k)
}

func TestPromptsThatNoPodAcceptsCountForNothing(t *testing.T) {
	for _, end := range []core.End{core.EndFailed, core.EndClientGone} {
		r := newRegion(Spill)
		r.end(r.a, r.converse(1, 0)...)
		for i := range 3 {
			turn := r.send(r.a, prompt(0, 5000*k+i, 0))
			r.pass(time.Second)
			r.wantUsage(t, end.String(), 0)
			r.a.End(r.now, turn, &core.Outcome{End: end})
		}
	}
}

func TestWhoWaitsForAFullCache(t *testing.T) {
	for name, c := range map[string]struct {
		overflow Overflow
		paused   int
		req      *core.Request
		held     bool
	}{
		"a new conversation": {Wait, 1, prompt(20, 100*k, 0), true},
		"by default":         {Spill, 1, prompt(20, 100*k, 0), false},
		"a short prompt":     {Wait, 1, prompt(20, 31*k, 0), false},
		"a next turn":        {Wait, 1, prompt(0, 105*k, 0), false},
		"a huge next turn":   {Wait, 1, prompt(0, 200*k, 0), true},
		"on an idle pod":     {Wait, 8, prompt(20, 100*k, 0), false},
	} {
		r := newRegion(c.overflow)
		r.end(r.a, r.converse(9, 0)[:c.paused]...)
		r.pass(time.Second)
		if got := r.send(r.b, c.req).IsHeld(); got != c.held {
			t.Errorf("%s: held is %t", name, got)
		}
	}
}

func TestWaitsEnd(t *testing.T) {
	for name, c := range map[string]struct {
		class  core.Class
		after  time.Duration
		event  func(r *region, running []*Turn)
		within time.Duration
	}{
		"a conversation ends": {0, 0, func(r *region, running []*Turn) { r.end(r.a, running[0]) }, 45 * time.Second},
		"it is overdue":       {0, overdueAfter, func(r *region, running []*Turn) { r.end(r.a, running[:5]...) }, time.Second},
		"it has priority":     {core.ClassHigh, 0, func(r *region, running []*Turn) { r.end(r.a, running[:5]...) }, time.Second},
		"nothing ends":        {0, 290 * time.Second, func(*region, []*Turn) {}, 9 * time.Second},
		"the peer dies":       {0, time.Minute, func(r *region, _ []*Turn) { r.cut = true }, 15 * time.Second},
		"a pod is added":      {0, 0, func(r *region, _ []*Turn) { r.pods = []Pod{onePod[0], {Name: 2, Tokens: 1000 * k}} }, time.Second},
		"the size is unknown": {0, 0, func(r *region, _ []*Turn) { r.pods = nil }, time.Second},
		"the setting changes": {0, 0, func(r *region, _ []*Turn) { r.overflow = Spill }, time.Second},
	} {
		r := newRegion(Wait)
		running := r.converse(9, 0)
		req := prompt(20, 90*k, 0)
		req.Class = c.class
		waiter := r.send(r.b, req)
		r.pass(time.Second + c.after)
		before := waiter.IsHeld()
		c.event(r, running)
		r.pass(c.within)
		if !before || waiter.IsHeld() {
			t.Errorf("%s: held before: %t, and after: %t", name, before, waiter.IsHeld())
		}
	}
}

func TestRoomGoesToTheKeyThatHoldsLeastAtAnyAgent(t *testing.T) {
	r := newRegion(Wait)
	running := r.converse(9, 0)
	crowd := r.send(r.a, prompt(20, 90*k, 0))
	r.pass(time.Second)
	r.sender = 1
	impatient := r.send(r.a, prompt(21, 90*k, 0))
	r.pass(time.Second)
	r.sender = 2
	later := r.send(r.a, prompt(22, 90*k, 0))
	r.end(r.a, impatient)
	r.pass(time.Second)
	r.sender = 1
	retried := r.send(r.b, prompt(21, 90*k, 0))
	r.end(r.a, running[0])
	r.pass(time.Minute)
	if !crowd.IsHeld() || !later.IsHeld() || retried.IsHeld() {
		t.Errorf("held: the crowd %t, the later key %t, the retry %t", crowd.IsHeld(), later.IsHeld(), retried.IsHeld())
	}
}

func withoutRooms(a Advice) Advice {
	return Advice{Held: a.Held, Moved: a.Moved, Roomy: a.Roomy, Avoided: a.Avoided}
}

func TestRoomsCountTheTurnAndConversationsThatHaveJustBegun(t *testing.T) {
	r := newRegion(Spill)
	r.send(r.a, prompt(1, 100*k, 0))
	r.a.Move(r.now, r.arrive(r.a, prompt(2, 50*k, 0)), "other")
	advice := r.a.Advise(r.now, r.arrive(r.a, prompt(3, 40*k, 0)), []Target{{"other", 500 * k, 200 * k, 0, 0, false}})
	tokens, home := advice.Tokens, advice.Home
	if there := advice.Rooms[0]; tokens != 40*k || home.Used != 140*k || there.Size != 500*k || there.Used != 290*k {
		t.Errorf("a turn of %v tokens finds %+v at home and %+v in the other region", tokens, home, there)
	}
}

// Two regions whose clients all begin at once must seem equally full, although few conversations have had a second turn.
func TestNewcomersCountInBothRegions(t *testing.T) {
	home, other := newRegion(Spill), newRegion(Spill)
	for conversation := range 7 {
		home.send(home.a, prompt(conversation, 100*k, 0))
		other.send(other.a, prompt(10+conversation, 100*k, 0))
	}
	compare := func(conversation int) (here, there float64) {
		status := core.ModelStatus{Pods: core.PodCounts{Ready: 1}}
		other.a.Describe(&status)
		target := Target{"other", status.CacheTokens, status.ContextTokens, 0, status.NewcomerTokens, false}
		turn := home.arrive(home.a, prompt(conversation, 50*k, 0))
		advice := home.a.Advise(home.now, turn, []Target{target})
		if len(advice.Avoided) > 0 {
			t.Errorf("newcomers alone make the other region count as full: %+v", advice)
		}
		home.a.Move(home.now, turn, "other")
		other.send(other.a, prompt(conversation, 50*k, 0))
		return advice.Home.Used, advice.Rooms[0].Used
	}
	if here, there := compare(20); here != 750*k || there != 750*k {
		t.Errorf("equal regions seem to use %v and %v tokens, want 750,000 each", here, there)
	}
	if _, there := compare(21); there != 800*k {
		t.Errorf("the other region seems to use %v tokens, want 800,000: the conversation that has moved counts once", there)
	}
}

func TestConversationsMoveToRoomAndStay(t *testing.T) {
	targets := []Target{{"full", 1000 * k, 800 * k, 0, 0, false}, {"unknown", 0, 0, 0, 0, false}, {"roomy", 1000 * k, 700 * k, 0, 0, false}}
	r := newRegion(Spill)
	expect := func(what string, l *Ledger, req *core.Request, want Advice) *Turn {
		turn := r.arrive(l, req)
		if got := withoutRooms(l.Advise(r.now, turn, targets)); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", what, got, want)
		}
		return turn
	}
	r.end(r.a, r.converse(9, 0)...)
	full := []core.RegionID{"full"}
	expect("one that fits", r.a, prompt(20, 40*k, 0), Advice{})
	expect("one with a place", r.a, prompt(0, 101*k, 0), Advice{Avoided: []core.RegionID{"full", "roomy"}})
	mover := expect("one too many", r.a, prompt(21, 100*k, 0), Advice{Avoided: full, Roomy: []core.RegionID{"roomy"}})
	r.a.Move(r.now, mover, "roomy")
	r.pass(time.Second)
	expect("the next, before a new report", r.b, prompt(22, 100*k, 0), Advice{Avoided: []core.RegionID{"full", "roomy"}})
	r.pass(5 * time.Minute)
	expect("its next turn at the other agent", r.b, prompt(21, 103*k, 0), Advice{Avoided: full, Moved: "roomy"})
}

func TestConversationReturnsFromOtherWeightsOnceItHasRoom(t *testing.T) {
	for _, c := range []struct {
		otherWeights bool
		residents    int
		want         core.RegionID
	}{{false, 0, "other"}, {true, 0, ""}, {true, 10, "other"}} {
		r := newRegion(Spill)
		r.converse(c.residents, 0)
		r.a.Move(r.now, r.arrive(r.a, prompt(50, 100*k, 0)), "other")
		r.pass(time.Second)
		next := r.arrive(r.a, prompt(50, 103*k, 0))
		if got := r.a.Advise(r.now, next, []Target{{Region: "other", CacheTokens: 1000 * k, OtherWeights: c.otherWeights}}); got.Moved != c.want {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

func TestPopularDocumentOverflowsButDoesNotMove(t *testing.T) {
	r := newRegion(Spill)
	for i := range 8 {
		r.send(r.a, prompt(i, 50*k+i, 50*k))
	}
	r.a.Move(r.now, r.arrive(r.a, prompt(8, 50*k+8, 50*k)), "other")
	next := r.arrive(r.a, prompt(9, 50*k+9, 50*k))
	if got := withoutRooms(r.a.Advise(r.now, next, []Target{{"other", 1000 * k, 0, 0, 0, false}})); !reflect.DeepEqual(got, Advice{}) {
		t.Errorf("got %+v", got)
	}
}

func TestIdleTurnsAreBounded(t *testing.T) {
	r := newRegion(Spill)
	r.end(r.a, r.converse(3, 0)...)
	for i := range 2 * maxIdle {
		r.end(r.a, r.arrive(r.a, prompt(100+i, 8*k, 0)))
	}
	r.pass(time.Second)
	r.wantUsage(t, "after a flood", 300*k)
	if len(r.a.turns) != 3+maxIdle {
		t.Errorf("%d turns are kept", len(r.a.turns))
	}
}

func FuzzMerge(f *testing.F) {
	seed := newRegion(Wait)
	seed.end(seed.a, seed.converse(2, 0)...)
	f.Add(seed.a.AppendReport(nil, seed.now, 1))
	f.Fuzz(func(t *testing.T, report []byte) {
		r := newRegion(Wait)
		_ = Merge(r.now, report, func(Name) *Ledger { return r.a })
		r.pass(time.Second)
		r.now = r.now.Add(remembered)
		r.pass(time.Second)
		if len(r.a.turns) > 0 || r.a.here.tokens != 0 || r.a.caches[0].placed.tokens != 0 {
			t.Error("a peer's turns outlast its reports")
		}
	})
}

func TestWaitingForAPodDoesNotMakeItHome(t *testing.T) {
	for name, leave := range map[string]func(*region, *Turn){
		"refused": func(r *region, turn *Turn) { r.a.End(r.now, turn, &core.Outcome{End: core.EndNotStarted}) },
		"moved":   func(r *region, turn *Turn) { r.a.Move(r.now, turn, "eu") },
	} {
		r := newRegion(Wait)
		running := r.converse(9, 0)
		first := r.arrive(r.a, prompt(99, 100*k, 0))
		if !first.IsHeld() {
			t.Fatal("the new conversation has found room")
		}
		leave(r, first)
		r.end(r.a, running[0])
		r.pass(time.Second)
		if r.arrive(r.b, prompt(99, 100*k, 0)).IsReturning() {
			t.Errorf("the retry of a %s turn counts as returning", name)
		}
		if !r.arrive(r.b, prompt(0, 101*k, 0)).IsReturning() {
			t.Error("a conversation that was served here counts as new")
		}
	}
}

func TestConversationsOfLowPriorityAreReportedApart(t *testing.T) {
	r := newRegion(Spill)
	for _, tokens := range []int{99 * k, 100 * k} {
		for i, class := range []core.Class{core.ClassNormal, core.ClassLow, core.ClassLow} {
			req := prompt(i, tokens, 0)
			req.Class = class
			r.end(r.a, r.send(r.a, req))
		}
		r.pass(5 * time.Second)
	}
	for _, l := range []*Ledger{r.a, r.b} {
		status := core.ModelStatus{Pods: core.PodCounts{Ready: 1}}
		l.Describe(&status)
		if status.ContextTokens != 300*k || status.LowContextTokens != 200*k {
			t.Errorf("%d of %d tokens have low priority", status.LowContextTokens, status.ContextTokens)
		}
	}
}
