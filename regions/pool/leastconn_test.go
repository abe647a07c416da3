package pool_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// TestFairness counts which pods get a row of requests.
func TestFairness(t *testing.T) {
	for _, c := range []struct {
		name string
		pods string
		hold bool // do not release
		n    int
		want map[core.PodID]int
	}{
		{"idle pods take turns", "a=llama:8 b=llama:8 c=llama:8", false, 300, map[core.PodID]int{"a": 100, "b": 100, "c": 100}},
		{"held requests spread evenly", "a=llama:8 b=llama:8 c=llama:8", true, 12, map[core.PodID]int{"a": 4, "b": 4, "c": 4}},
		{"in proportion to slots", "a=llama:16 b=llama:8", true, 12, map[core.PodID]int{"a": 8, "b": 4}},
		{"the larger of two idle ones", "a=llama:8 b=llama:16", false, 10, map[core.PodID]int{"b": 10}},
		{"slots of an idle model are no room", "a=llama:8,mistral:8 b=llama:8", true, 16, map[core.PodID]int{"a": 8, "b": 8}},
	} {
		t.Run(c.name, func(t *testing.T) {
			p, got := ready(c.pods), map[core.PodID]int{}
			for range c.n {
				l := claim(t, p, "llama")
				got[l.Pod().ID]++
				if !c.hold {
					l.Done(epoch, core.Outcome{End: core.EndServed})
				}
			}
			for id, n := range c.want {
				if got[id] != n {
					t.Errorf("%s got %d of %d, want %d", id, got[id], c.n, n)
				}
			}
		})
	}
}

// TestModelsShareAPod: requests of one model keep the other model's off a pod.
func TestModelsShareAPod(t *testing.T) {
	p := ready("a=llama:8,mistral:8 b=llama:8,mistral:8 c=mistral:8")
	for range 4 {
		claim(t, p, "llama") // two on each of a and b
	}
	if got := claim(t, p, "mistral").Pod().ID; got != "c" {
		t.Fatalf("the idle pod was not used: %s", show(p))
	}
}

func TestTwoModelsInTurns(t *testing.T) {
	p := ready("a=llama:8,mistral:8 b=llama:8,mistral:8")
	got := map[core.PodID]int{}
	for range 100 {
		llama, mistral := claim(t, p, "llama"), claim(t, p, "mistral")
		if llama.Pod().ID == mistral.Pod().ID {
			t.Fatal("two requests on one pod while the other is idle")
		}
		got[llama.Pod().ID]++
		llama.Done(epoch, core.Outcome{End: core.EndServed})
		mistral.Done(epoch, core.Outcome{End: core.EndServed})
	}
	if got["a"]+got["b"] != 100 {
		t.Fatal(got)
	}
}

// TestSlowStart: how many of a warming pod's slots fill.
func TestSlowStart(t *testing.T) {
	for _, c := range []struct {
		warm time.Duration
		want int
	}{
		{0, 1}, {1400 * time.Millisecond, 1}, {1500 * time.Millisecond, 2},
		{5 * time.Second, 4}, {9900 * time.Millisecond, 7}, {10 * time.Second, 8}, {time.Hour, 8},
	} {
		p := ready("a=llama:8 b=llama:8 c=llama:8")
		p.SetChecks(epoch, "c", "llama", checksFor[core.PodGone])
		p.SetChecks(epoch, "c", "llama", checksFor[core.PodWarming])
		count := map[core.PodID]int{}
		for range 100 {
			l, refusal := p.Claim(at(c.warm), core.Query{Request: core.Request{Model: "llama"}})
			if refusal == pool.Full {
				break
			}
			count[l.Pod().ID]++
		}
		if count["a"] != 8 || count["b"] != 8 || count["c"] != c.want {
			t.Errorf("after %v: %v, want %d for c", c.warm, count, c.want)
		}
	}
}

func TestOnlyASilentStreamPausesSlowStart(t *testing.T) {
	for streams, want := range map[bool]int{true: 1, false: 8} {
		p := ready("a=llama:8")
		p.SetChecks(epoch, "a", "llama", checksFor[core.PodGone])
		p.SetChecks(epoch, "a", "llama", checksFor[core.PodWarming])
		running := 0
		for second := range 12 {
			if l, _ := p.Claim(at(time.Duration(second)*time.Second), core.Query{Request: core.Request{Model: "llama", Streams: streams}}); l != nil {
				running++
			}
		}
		if running != want {
			t.Errorf("streams %t: %d requests run, want %d", streams, running, want)
		}
	}
}

func TestWarmingAloneServes(t *testing.T) {
	p := ready("a=llama:8")
	p.SetChecks(epoch, "a", "llama", checksFor[core.PodGone])
	p.SetChecks(epoch, "a", "llama", checksFor[core.PodWarming])
	claim(t, p, "llama")
	if _, refusal := p.Claim(epoch, core.Query{Request: core.Request{Model: "llama"}}); refusal != pool.Full {
		t.Errorf("a second request at once: %v", refusal)
	}
}
