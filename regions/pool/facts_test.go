package pool_test

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// room counts how many requests a pool takes at a time, and releases them.
func room(p *pool.Pool, now time.Time) int {
	var held []*pool.Lease
	for {
		l, refusal := p.Claim(now, core.Query{Request: core.Request{Model: "llama"}})
		if refusal != pool.Claimed {
			break
		}
		held = append(held, l)
	}
	for _, l := range held {
		l.Done(now, core.Outcome{End: core.EndNotStarted})
	}
	return len(held)
}

// silent stands for a pod that reports no load.
func silent(slots int, source core.SlotsSource) core.Facts {
	return core.Facts{Slots: slots, Source: source, Waiting: -1, Active: -1}
}

func TestSlotSourcePrecedence(t *testing.T) {
	for _, c := range []struct {
		configured int
		facts      core.Facts
		slots      int
		source     core.SlotsSource
	}{
		{4, silent(0, 0), 4, core.SlotsConfigured},
		{8, silent(2048, core.SlotsReported), 8, core.SlotsConfigured},
		{16, silent(4, core.SlotsReported), 4, core.SlotsReported},
		{4, silent(16, core.SlotsLearned), 4, core.SlotsConfigured},
		{0, silent(16, core.SlotsLearned), 16, core.SlotsLearned},
		{0, silent(16, core.SlotsReported), 16, core.SlotsReported},
		{0, silent(0, core.SlotsReported), 8, core.SlotsLearned},
		{0, silent(-3, core.SlotsLearned), 8, core.SlotsLearned},
		{-1, silent(0, 0), 8, core.SlotsLearned},
	} {
		p := ready(fmt.Sprintf("a=llama:%d", c.configured))
		p.SetFacts(epoch, "a", "llama", c.facts)
		s := p.Models(epoch, nil)[0]
		if s.Slots != core.Slots(c.slots) || s.SlotsSource != c.source || room(p, epoch) != c.slots {
			t.Errorf("configured %d, learnt %+v: %d milli-slots, %v", c.configured, c.facts, s.Slots, s.SlotsSource)
		}
	}
}

// TestLeastCertainSlotSource checks that the pool reports its least certain slot
// source.
func TestLeastCertainSlotSource(t *testing.T) {
	p := ready("a=llama:4 b=llama:4 c=llama:0")
	p.SetFacts(epoch, "a", "llama", silent(8, core.SlotsReported))
	if got := p.Models(epoch, nil)[0].SlotsSource; got != core.SlotsLearned {
		t.Errorf("%v", got)
	}
	p.SetFacts(epoch, "c", "llama", silent(8, core.SlotsReported))
	if got := p.Models(epoch, nil)[0].SlotsSource; got != core.SlotsReported {
		t.Errorf("%v", got)
	}
}

func TestFewerSlotsThanRequests(t *testing.T) {
	p := ready("a=llama:8")
	var held []*pool.Lease
	for range 8 {
		held = append(held, claim(t, p, "llama"))
	}
	p.SetFacts(epoch, "a", "llama", silent(3, core.SlotsReported))
	for i, l := range held {
		_, refusal := p.Claim(epoch, core.Query{Request: core.Request{Model: "llama"}})
		if refusal != pool.Full {
			t.Fatalf("with %d in flight on 3 slots: %v", 8-i, refusal)
		}
		l.Done(epoch, core.Outcome{End: core.EndServed})
		if 8-i-1 < 3 {
			break
		}
	}
	if got := room(p, epoch); got != 1 {
		t.Errorf("room for %d, want 1", got)
	}
}

func TestFingerprints(t *testing.T) {
	one, two := core.Fingerprint{Version: 1, ConfigHash: 7}, core.Fingerprint{Version: 2, ConfigHash: 7}
	p := ready("a=llama:1 b=llama:1 c=llama:1")
	same := func(f core.Fingerprint) pool.Refusal {
		l, refusal := p.Claim(epoch, core.Query{Request: core.Request{Model: "llama"}, Fingerprint: f})
		if refusal == pool.Claimed {
			if l.Fingerprint() != f {
				t.Errorf("given %+v, want %+v", l.Fingerprint(), f)
			}
			l.Done(epoch, core.Outcome{End: core.EndNotStarted})
		}
		return refusal
	}
	if got := same(one); got != pool.NoPod {
		t.Errorf("of unknown fingerprints: %v", got)
	}
	p.SetFacts(epoch, "a", "llama", core.Facts{Fingerprint: one, Active: -1, Waiting: -1})
	p.SetFacts(epoch, "b", "llama", core.Facts{Fingerprint: two, Active: -1, Waiting: -1})
	if same(one) != pool.Claimed || same(two) != pool.Claimed {
		t.Error("no pod of a fingerprint that there is")
	}
	if got := p.Models(epoch, nil)[0].Fingerprint; got != (core.Fingerprint{}) {
		t.Errorf("the pool's is %+v in the middle of a rollout", got)
	}
	for _, id := range []core.PodID{"a", "b", "c"} {
		p.SetFacts(epoch, id, "llama", core.Facts{Fingerprint: two, Active: -1, Waiting: -1})
	}
	if got := p.Models(epoch, nil)[0].Fingerprint; got != two {
		t.Errorf("the pool's is %+v, want %+v", got, two)
	}
	// A new server with the same ID starts without facts.
	p.SetPods(epoch, pods("a@z=llama:1 b=llama:1 c=llama:1"))
	p.SetChecks(epoch, "a", "llama", checksFor[core.PodReady])
	if got := p.Models(epoch, nil)[0].Fingerprint; got != (core.Fingerprint{}) {
		t.Errorf("the pool's is %+v though one pod's is not known", got)
	}
}

// TestRefusalsByKind checks that Full is returned only if a free slot would
// help.
func TestRefusalsByKind(t *testing.T) {
	set := pods("a=llama:1 b=llama:1")
	set[0].GRPC = netip.MustParseAddrPort("192.0.2.1:8001")
	for _, c := range []struct {
		name string
		held int // of the two pods' slots, a's first
		req  core.Query
		want pool.Refusal
	}{
		{"a free slot", 0, core.Query{}, pool.Claimed},
		{"one of two", 1, core.Query{}, pool.Claimed},
		{"none", 2, core.Query{}, pool.Full},
		{"the tried one is full", 1, core.Query{Tried: []core.PodID{"a"}}, pool.Claimed},
		{"the other is full", 1, core.Query{Tried: []core.PodID{"b"}}, pool.Full},
		{"all tried and full", 2, core.Query{Tried: []core.PodID{"a", "b"}}, pool.AllTried},
		{"by gRPC", 0, core.Query{Request: core.Request{Frontend: core.GRPC}}, pool.Claimed},
		{"by gRPC, and the only one is full", 1, core.Query{Request: core.Request{Frontend: core.GRPC}}, pool.Full},
		{"by gRPC, and the only one was tried", 0, core.Query{Request: core.Request{Frontend: core.GRPC}, Tried: []core.PodID{"a"}}, pool.AllTried},
		{"by a frontend that no pod has", 2, core.Query{Request: core.Request{Frontend: core.OpenAI}}, pool.NoPod},
		{"of a load that no pod has", 2, core.Query{Fingerprint: core.Fingerprint{Version: 1}}, pool.NoPod},
		{"aside on full pods", 2, core.Query{Request: core.Request{NoSlot: true}}, pool.Claimed},
		{"without a slot, by a frontend that no pod has", 0, core.Query{Request: core.Request{NoSlot: true, Frontend: core.OpenAI}}, pool.NoPod},
		{"aside, all tried", 0, core.Query{Request: core.Request{NoSlot: true}, Tried: []core.PodID{"a", "b"}}, pool.AllTried},
	} {
		p := pool.New(pool.DefaultOptions())
		p.SetPods(epoch, set)
		for _, id := range []core.PodID{"a", "b"}[:c.held] {
			p.SetChecks(epoch, id, "llama", checksFor[core.PodReady])
			claim(t, p, "llama")
		}
		p.SetChecks(epoch, "a", "llama", checksFor[core.PodReady])
		p.SetChecks(epoch, "b", "llama", checksFor[core.PodReady])
		c.req.Model = "llama"
		if _, got := p.Claim(epoch, c.req); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

// TestSlotlessRequests checks that requests without a slot add no load, rotate over pods
// and keep a removed pod draining.
func TestSlotlessRequests(t *testing.T) {
	p := ready("a=llama:2 b=llama:2")
	var held []*pool.Lease
	var turns []core.PodID
	for range 6 {
		l, refusal := p.Claim(epoch, core.Query{Request: core.Request{Model: "llama", NoSlot: true}})
		if refusal != pool.Claimed {
			t.Fatal(refusal)
		}
		held, turns = append(held, l), append(turns, l.Pod().ID)
	}
	if fmt.Sprint(turns) != "[a b a b a b]" {
		t.Errorf("turns %v", turns)
	}
	if s := p.Models(epoch, nil)[0]; s.InFlight != 0 || len(p.Loads()) != 0 || room(p, epoch) != 4 {
		t.Errorf("asides are counted: %+v", s)
	}
	p.SetPods(epoch, pods("b=llama:2"))
	wantShow(t, p, "a/llama draining 0/2; b/llama ready 0/2")
	for _, l := range held {
		l.Done(epoch, core.Outcome{End: core.EndServed, TTFT: time.Second, Took: time.Second})
	}
	wantShow(t, p, "b/llama ready 0/2")
	if s := p.Models(epoch, nil)[0]; s.Completions != 0 || s.TTFT != 0 {
		t.Errorf("an answer about metadata is no generation: %+v", s)
	}
}

// TestReports checks that a pod's reported load is a lower bound, adjusted for
// later requests.
func TestReports(t *testing.T) {
	said := func(waiting, active int, at time.Time) core.Facts {
		return core.Facts{Waiting: waiting, Active: active, At: at}
	}
	p := ready("a=llama:8")
	var held []*pool.Lease
	for range 2 {
		held = append(held, claim(t, p, "llama"))
	}
	p.SetFacts(at(100*time.Millisecond), "a", "llama", said(1, 5, at(100*time.Millisecond)))
	if got := room(p, at(200*time.Millisecond)); got != 2 {
		t.Errorf("six are on it: room for %d", got)
	}
	l, _ := p.Claim(at(200*time.Millisecond), core.Query{Request: core.Request{Model: "llama"}})
	if got := room(p, at(200*time.Millisecond)); got != 1 {
		t.Errorf("and one was sent since: room for %d", got)
	}
	held[0].Done(at(300*time.Millisecond), core.Outcome{End: core.EndServed})
	if got := room(p, at(300*time.Millisecond)); got != 2 {
		t.Errorf("and one ended since: room for %d", got)
	}
	p.SetFacts(at(400*time.Millisecond), "a", "llama", said(0, 20, at(50*time.Millisecond)))
	if got := room(p, at(400*time.Millisecond)); got != 2 {
		t.Errorf("an older report was accepted: room for %d", got)
	}
	if got := room(p, at(2100*time.Millisecond)); got != 2 {
		t.Errorf("two seconds old: room for %d", got)
	}
	if got := room(p, at(2101*time.Millisecond)); got != 6 {
		t.Errorf("too old: room for %d", got)
	}
	p.SetFacts(at(3*time.Second), "a", "llama", said(0, 0, at(3*time.Second)))
	if got := room(p, at(3*time.Second)); got != 6 {
		t.Errorf("pod reports less than the local count: room for %d", got)
	}
	p.SetFacts(at(4*time.Second), "a", "llama", said(-1, -1, at(4*time.Second)))
	if got := room(p, at(4*time.Second)); got != 6 {
		t.Errorf("pod reports nothing: room for %d", got)
	}
	l.Done(at(4*time.Second), core.Outcome{End: core.EndServed})
}

// TestPeers checks that peers' requests occupy slots until their reports
// expire.
func TestPeers(t *testing.T) {
	load := func(n uint32) []core.PodLoad {
		return []core.PodLoad{{Pod: "a", Model: "llama", InFlight: n}, {Pod: "x", Model: "llama", InFlight: 9}, {Pod: "a", Model: "x", InFlight: 9}}
	}
	p := ready("a=llama:8")
	p.SetPeers(epoch, "two", load(3))
	p.SetPeers(at(time.Second), "three", load(2))
	for _, c := range []struct {
		at   time.Duration
		want int
	}{
		{1300 * time.Millisecond, 3}, {2 * time.Second, 3}, {2100 * time.Millisecond, 3}, {2500 * time.Millisecond, 4},
		{3 * time.Second, 6}, {3400 * time.Millisecond, 6}, {3500 * time.Millisecond, 7}, {4 * time.Second, 8},
	} {
		if got := room(p, at(c.at)); got != c.want {
			t.Errorf("after %v: room for %d, want %d", c.at, got, c.want)
		}
	}
	p.SetPeers(at(7*time.Second), "two", load(3))
	p.SetPeers(at(7*time.Second), "two", load(1))
	if got := room(p, at(7300*time.Millisecond)); got != 7 {
		t.Errorf("after a newer peer report: room for %d", got)
	}
	p.SetPeers(at(7*time.Second), "two", nil)
	if got := room(p, at(7300*time.Millisecond)); got != 8 {
		t.Errorf("peer is idle: room for %d", got)
	}
	p.SetPeers(at(7*time.Second), "two", load(5))
	p.SetPeers(at(7*time.Second), "three", load(2))
	p.ForgetPeer("two")
	if got := room(p, at(7300*time.Millisecond)); got != 6 {
		t.Errorf("peer has left: room for %d", got)
	}
	p.ForgetPeer("three")
	p.ForgetPeer("nobody")
	if got := room(p, at(7*time.Second)); got != 8 {
		t.Errorf("all have left: room for %d", got)
	}
	p.SetPeers(at(7*time.Second), "two", load(1<<32-1))
	if _, refusal := p.Claim(at(7*time.Second), core.Query{Request: core.Request{Model: "llama"}}); refusal != pool.Full {
		t.Errorf("peer reports a huge load: %v", refusal)
	}
}

// TestPeerLoadExtrapolation checks that extrapolating a peer's load keeps agents from
// overfilling a pod.
func TestPeerLoadExtrapolation(t *testing.T) {
	p := ready("a=llama:8")
	load := func(n uint32) []core.PodLoad { return []core.PodLoad{{Pod: "a", Model: "llama", InFlight: n}} }
	p.SetPeers(epoch, "two", load(2))
	if got := room(p, at(250*time.Millisecond)); got != 3 {
		t.Errorf("room for %d of 6, of which the peer takes as many", got)
	}
	if got := room(p, at(251*time.Millisecond)); got != 6 {
		t.Errorf("peer is silent: room for %d of 6", got)
	}
	first := claim(t, p, "llama")
	p.SetPeers(at(time.Second), "two", load(2))
	if got := room(p, at(time.Second)); got != 3 {
		t.Errorf("claims before the report must not be extrapolated: room for %d", got) // 5 are free
	}
	first.Done(at(time.Second), core.Outcome{End: core.EndServed})
	if got := room(p, at(time.Second)); got != 4 {
		t.Errorf("releases must not be extrapolated: room for %d", got)
	}
	p.SetPeers(at(time.Second), "three", nil)
	if got := room(p, at(time.Second)); got != 3 { // the third request is the last but not the peers'
		t.Errorf("three agents: room for %d", got)
	}
	if got := p.Loads(); len(got) != 0 {
		t.Errorf("peer load counted as local: %+v", got)
	}
}

// TestLoaded checks that every in-flight change is signaled.
func TestLoaded(t *testing.T) {
	p := ready("a=llama:8")
	token := func() bool {
		select {
		case <-p.LoadChanged():
			return true
		default:
			return false
		}
	}
	if token() {
		t.Error("before the first request")
	}
	one, _ := claim(t, p, "llama"), claim(t, p, "llama")
	if !token() || token() {
		t.Error("two claims, want one token")
	}
	one.Done(epoch, core.Outcome{End: core.EndServed})
	if !token() {
		t.Error("no token for a release")
	}
	p.SetPeers(epoch, "two", nil)
	if token() {
		t.Error("a token for another agent's requests")
	}
}

func TestLoads(t *testing.T) {
	p := ready("a=llama:8,mistral:8 b=llama:8")
	for range 3 {
		claim(t, p, "llama")
	}
	claim(t, p, "mistral")
	got := p.Loads()
	total := uint32(0)
	for _, l := range got {
		total += l.InFlight
	}
	if total != 4 || !slices.IsSortedFunc(got, func(a, b core.PodLoad) int {
		if a.Pod != b.Pod {
			return int(a.Pod[0]) - int(b.Pod[0])
		}
		return int(a.Model[0]) - int(b.Model[0])
	}) {
		t.Errorf("%+v", got)
	}
	other := ready("a=llama:8,mistral:8 b=llama:8")
	other.SetPeers(epoch, "p", got)
	if room := room(other, at(time.Second)); room != 13 {
		t.Errorf("room for %d of 16 with three in flight elsewhere", room)
	}
}

// TestOnFree checks that OnFree is called whenever a slot may be free.
func TestOnFree(t *testing.T) {
	freed := map[core.ModelName]int{}
	o := pool.DefaultOptions()
	var p *pool.Pool
	o.OnFree = func(m core.ModelName) {
		freed[m]++
		p.Loads() // the lock is free
	}
	p = pool.New(o)
	for name, do := range map[string]func(){
		"a set":    func() { p.SetPods(epoch, pods("a=llama:1,mistral:1")) },
		"a state":  func() { p.SetChecks(epoch, "a", "llama", checksFor[core.PodReady]) },
		"learning": func() { p.SetFacts(epoch, "a", "llama", silent(2, core.SlotsReported)) },
		"peers":    func() { p.SetPeers(epoch, "two", nil) },
		"time":     func() { p.Tick(at(time.Second)) },
	} {
		p.SetPods(epoch, pods("a=llama:1,mistral:1"))
		clear(freed)
		if do(); freed["llama"] == 0 {
			t.Errorf("%s: OnFree was not called", name)
		}
	}
	p.SetChecks(epoch, "a", "llama", checksFor[core.PodReady])
	l := claim(t, p, "llama")
	clear(freed)
	l.Done(epoch, core.Outcome{End: core.EndServed})
	if freed["llama"] != 1 || freed["mistral"] != 1 {
		t.Errorf("an end frees %v, want both of the pod's models", freed)
	}
	l.Done(epoch, core.Outcome{End: core.EndServed})
	if freed["llama"] != 1 {
		t.Error("a lease that is released twice frees twice")
	}
}

// TestSelectorsOfModels: each model has a selector of its own.
func TestSelectorsOfModels(t *testing.T) {
	o := pool.DefaultOptions()
	made := map[core.ModelName]int{}
	o.Selector = func(m core.ModelName) balance.Selector {
		made[m]++
		if m == "mistral" {
			return balance.RoundRobin{}
		}
		return balance.LeastConnections{}
	}
	p := pool.New(o)
	set := pods("a=llama:16,mistral:16 b=llama:8,mistral:8")
	p.SetPods(epoch, set)
	p.SetPods(epoch, set)
	for _, id := range []core.PodID{"a", "b"} {
		p.SetChecks(epoch, id, "llama", checksFor[core.PodReady])
		p.SetChecks(epoch, id, "mistral", checksFor[core.PodReady])
	}
	count := map[core.PodID]int{}
	for range 12 {
		count[claim(t, p, "mistral").Pod().ID]++
	}
	if count["a"] != 6 || made["llama"] != 1 || made["mistral"] != 1 {
		t.Errorf("by turns a had %d of 12; made %v", count["a"], made)
	}
}

// TestDrainingModelCountsTowardPodLoad checks that a draining model's requests still count toward
// the pod's load.
func TestDrainingModelCountsTowardPodLoad(t *testing.T) {
	p := ready("a=llama:4,mistral:4 b=llama:4")
	for range 3 {
		claim(t, p, "mistral")
	}
	p.SetChecks(epoch, "a", "mistral", checksFor[core.PodGone])
	for i := range 3 {
		if got := claim(t, p, "llama").Pod().ID; got != "b" {
			t.Errorf("request %d went to %s", i, got)
		}
	}
}

// TestMore checks that extra slots are granted while free and all released with
// the lease.
func TestMore(t *testing.T) {
	p := ready("a=llama:3")
	l := claim(t, p, "llama")
	for n, want := range []bool{true, true, false} {
		if got := l.AddSlot(epoch); got != want {
			t.Errorf("one more beside %d: %v, want %v", n+1, got, want)
		}
	}
	if n := room(p, epoch); n != 0 {
		t.Errorf("a pod whose slots are all taken has room for %d", n)
	}
	l.ReleaseSlot()
	if n := room(p, epoch); n != 1 || !l.AddSlot(epoch) {
		t.Errorf("room for %d after one was given back, want 1", n)
	}
	l.Done(epoch, core.Outcome{End: core.EndServed})
	l.ReleaseSlot()
	if n := room(p, epoch); n != 3 || l.AddSlot(epoch) || len(p.Loads()) > 0 {
		t.Errorf("room for %d after the end, and %v is held", n, p.Loads())
	}
}

// TestFingerprintsLearntLate checks that a late fingerprint applies to running
// requests, but never across a model reload.
func TestFingerprintsLearntLate(t *testing.T) {
	one, two := core.Fingerprint{Version: 1}, core.Fingerprint{Version: 2}
	learn := func(f core.Fingerprint) func(*pool.Pool, *pool.Lease) {
		return func(p *pool.Pool, _ *pool.Lease) { p.SetFacts(epoch, "a", "llama", core.Facts{Fingerprint: f}) }
	}
	state := func(st core.PodState) func(*pool.Pool, *pool.Lease) {
		return func(p *pool.Pool, _ *pool.Lease) { p.SetChecks(epoch, "a", "llama", checksFor[st]) }
	}
	end := func(_ *pool.Pool, l *pool.Lease) { l.Done(epoch, core.Outcome{End: core.EndPodLost}) }
	lost, back, forgotten := state(core.PodGone), state(core.PodReady), learn(core.Fingerprint{})
	for name, c := range map[string]struct {
		then []func(*pool.Pool, *pool.Lease)
		want core.Fingerprint
	}{
		"never":                               {nil, core.Fingerprint{}},
		"while it runs":                       {[]func(*pool.Pool, *pool.Lease){learn(one)}, one},
		"before the pod is lost":              {[]func(*pool.Pool, *pool.Lease){learn(one), lost, forgotten, end}, one},
		"before another load":                 {[]func(*pool.Pool, *pool.Lease){learn(one), learn(two)}, one},
		"of a pod that came back":             {[]func(*pool.Pool, *pool.Lease){lost, back, learn(two)}, core.Fingerprint{}},
		"before, and of a pod that came back": {[]func(*pool.Pool, *pool.Lease){learn(one), lost, forgotten, back, learn(two)}, one},
		"after the request has ended":         {[]func(*pool.Pool, *pool.Lease){end, learn(two)}, core.Fingerprint{}},
		"before the request's end, only":      {[]func(*pool.Pool, *pool.Lease){learn(one), end, learn(two)}, one},
	} {
		p := ready("a=llama:1")
		l := claim(t, p, "llama")
		for _, step := range c.then {
			step(p, l)
		}
		if got := l.Fingerprint(); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
