package pool_test

import (
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

func TestLoadsShowStartingStreams(t *testing.T) {
	p := ready("a=llama:8")
	first := openStream(t, p, epoch)
	openStream(t, p, epoch)
	<-p.LoadChanged()
	first.RecordFirstToken(epoch, time.Second, 1000)
	if len(p.LoadChanged()) == 0 {
		t.Error("a first token does not cause a report")
	}
	want := []core.PodLoad{{Pod: "a", Model: "llama", InFlight: 2, Starting: 1, Prefill: 1000}}
	if got := p.Loads(); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestPeerPromptsAreAvoided(t *testing.T) {
	for after, want := range map[time.Duration]core.PodID{time.Second: "b", 3 * time.Second: "a"} {
		p := ready("a=llama:64 b=llama:64")
		p.SetPeers(epoch, "two", []core.PodLoad{{Pod: "a", Model: "llama", InFlight: 10, Starting: 1, Prefill: 20_000}})
		p.SetPeers(at(after), "three", []core.PodLoad{{Pod: "b", Model: "llama", InFlight: 15}})
		if got := openStream(t, p, at(after)).Pod().ID; got != want {
			t.Errorf("%v after the report: got pod %s, want %s", after, got, want)
		}
	}
}

// A peer's streams that await their first token may be queued, so they do not show that the pod has
// room for them.
func TestPeerQueueDoesNotRaiseSlots(t *testing.T) {
	p := inferring("a=llama")
	p.SetFacts(epoch, "a", "llama", core.Facts{Active: 20, At: epoch})
	p.SetPeers(epoch, "two", []core.PodLoad{{Pod: "a", Model: "llama", InFlight: 30, Starting: 9}})
	runStreams(t, p, 1)
	wantShow(t, p, "a/llama ready 1/40")
}

// The agents' counts lag behind the engine's, so they may exceed the batch size by a few requests.
func TestBatchSizeIsFoundDespiteLatePeerReports(t *testing.T) {
	p := inferring("a=llama b=llama")
	report := func(second int, pod core.PodID, peer uint32, waiting int) {
		now := at(time.Duration(second) * time.Second)
		p.SetPeers(now, "two", []core.PodLoad{{Pod: pod, Model: "llama", InFlight: peer}})
		p.SetFacts(now, pod, "llama", core.Facts{Active: 96, Waiting: waiting, At: now})
	}
	report(1, "a", 98, 0)
	report(2, "a", 99, 2)
	report(3, "a", 97, 1)
	report(4, "a", 96, 0)
	report(5, "a", 98, 1)
	if got := p.EstimatedSlots("a", "llama"); got != 96 {
		t.Errorf("pod a has %d slots, want 96", got)
	}
	report(6, "b", 97, 1)
	if got := p.EstimatedSlots("b", "llama"); got != 96 {
		t.Errorf("pod b has %d slots after queueing once at the batch size of pod a, want 96", got)
	}
}

func TestSlotThatAPeerFreesIsUsedBeforeTheNextScrape(t *testing.T) {
	r := newRegion(t, "a=llama:4")
	r.pool.SetPeers(r.now, "other", []core.PodLoad{{Pod: "a", Model: "llama", InFlight: 2}})
	r.pool.SetFacts(r.now, "a", "llama", core.Facts{At: r.now, Active: 4}) // two requests bypass the agents
	r.pool.SetPeers(r.now, "other", nil)
	r.wait(500 * time.Millisecond)
	for i, want := range []pool.Refusal{pool.Claimed, pool.Claimed, pool.Full} {
		if _, got := r.pool.Claim(r.now, core.Query{Request: core.Request{Model: "llama"}}); got != want {
			t.Errorf("request %d: %v, want %v", i, got, want)
		}
	}
}

func TestReportDoesNotWakeSeveralAgentsAtOnce(t *testing.T) {
	wakeups := 0
	o := pool.DefaultOptions()
	o.OnFree = func(core.ModelName) { wakeups++ }
	p := pool.New(o)
	p.SetPods(epoch, pods("a=llama:1"))
	p.SetChecks(epoch, "a", "llama", checksFor[core.PodReady])
	p.SetPeers(epoch, "two", nil)
	p.SetPeers(epoch, "three", []core.PodLoad{{Pod: "a", Model: "llama", InFlight: 1}})

	wakeups = 0
	p.SetPeers(epoch, "three", nil)
	if wakeups != 0 {
		t.Errorf("%d wakeups by a report that agent two also receives", wakeups)
	}
	p.Tick(at(pool.TickEvery))
	if wakeups == 0 || room(p, at(pool.TickEvery)) != 1 {
		t.Error("the next tick did not offer the freed slot")
	}
}

func TestReportSchedule(t *testing.T) {
	s := pool.ReportSchedule{Changed: true}
	for i, x := range []struct {
		at   int // ms
		news bool
		wait int  // ms; -1 if no report is due
		busy bool // content of the report, if one is sent
		size int
	}{
		{at: 0, wait: 0, size: 20},
		{at: 0, wait: 500, size: 20}, // an empty report is repeated
		{at: 500, wait: 0, size: 20},
		{at: 1000, wait: 0, size: 20},
		{at: 1500, wait: 0, size: 20},
		{at: 2000, wait: -1},
		{at: 9000, wait: -1},
		{at: 9001, news: true, wait: 0, busy: true, size: 100},
		{at: 9002, news: true, wait: 49},
		{at: 9050, wait: 1},
		{at: 9051, wait: 0, busy: true, size: 999},
		{at: 9052, wait: 499}, // unchanged
		{at: 9551, wait: 0, busy: true, size: 1000},
		{at: 9560, news: true, wait: 91}, // it takes two packets, and half as often
		{at: 9651, wait: 0, busy: true, size: 20_000},
		{at: 9700, news: true, wait: 451},
		{at: 10_151, wait: 0, size: 20},
		{at: 10_651, wait: 0, size: 20},
		{at: 11_151, wait: 0, size: 20},
		{at: 11_651, wait: 0, size: 20},
		{at: 12_151, wait: -1},
	} {
		now := time.UnixMilli(int64(x.at))
		s.Changed = s.Changed || x.news
		wait := s.Wait(now)
		if want := time.Duration(x.wait) * time.Millisecond; wait != want && (x.wait >= 0 || wait >= 0) {
			t.Errorf("step %d at %d ms: wait %v, want %v", i+1, x.at, wait, want)
		}
		if wait == 0 {
			s.MarkSent(now, x.busy, x.size)
		}
	}
}
