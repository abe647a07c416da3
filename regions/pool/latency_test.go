package pool_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// shares claims n requests, and gives how many each pod has of them.
func shares(t *testing.T, p *pool.Pool, now time.Time, n int) map[core.PodID]int {
	t.Helper()
	got := map[core.PodID]int{}
	for range n {
		l, refusal := p.Claim(now, core.Query{Request: core.Request{Model: "llama"}})
		if refusal != pool.Claimed {
			t.Fatal(refusal)
		}
		got[l.Pod().ID]++
	}
	return got
}

// TestRestartClearsPodFailures checks that a restarted pod does not inherit
// earlier failures.
func TestRestartClearsPodFailures(t *testing.T) {
	p := ready("a=llama:8 b=llama:8 c=llama:8")
	for i := range 24 {
		claim(t, p, "llama").Done(at(time.Duration(i)*time.Millisecond), core.Outcome{
			End: core.EndServed, TTFT: 500 * time.Millisecond, Took: time.Second, Parts: true,
		})
	}
	var held []*pool.Lease
	for range 24 {
		held = append(held, claim(t, p, "llama"))
	}
	for _, l := range held {
		end := core.EndServed
		if l.Pod().ID == "a" {
			end = core.EndPodLost
		}
		l.Done(at(time.Second), core.Outcome{End: end, TTFT: 500 * time.Millisecond, Took: time.Second, Parts: true})
	}
	p.SetChecks(at(time.Second), "a", "llama", checksFor[core.PodGone])
	p.SetChecks(at(3*time.Second), "a", "llama", checksFor[core.PodWarming])
	for now := 3 * time.Second; now < 20*time.Second; now += 100 * time.Millisecond {
		p.Tick(at(now))
	}
	if i := p.Pods()[0]; i.State != core.PodReady {
		t.Errorf("it is %v: %s", i.State, i.Why)
	}
	if got := shares(t, p, at(20*time.Second), 12); got["a"] != 4 {
		t.Errorf("it has %d of 12 requests of three pods", got["a"])
	}
}

// TestLongRequestTimeoutsDoNotEject checks that five timeouts eject a pod,
// unless they were non-streamed and it completed other requests meanwhile.
func TestLongRequestTimeoutsDoNotEject(t *testing.T) {
	for _, c := range []struct {
		name          string
		served, parts bool
		want          core.PodState
	}{
		{"in one piece, and nothing served", false, false, core.PodEjected},
		{"in one piece, beside one that was served", true, false, core.PodReady},
		{"in parts, whose first one does not depend on their length", true, true, core.PodEjected},
	} {
		p := ready("a=llama:8 b=llama:8")
		var waiting []*pool.Lease
		var other *pool.Lease
		for len(waiting) < 5 || other == nil {
			switch l := claim(t, p, "llama"); {
			case l.Pod().ID == "b":
			case len(waiting) < 5:
				waiting = append(waiting, l)
			default:
				other = l
			}
		}
		if c.served {
			other.Done(at(time.Second), core.Outcome{End: core.EndServed, TTFT: time.Second, Took: time.Second})
		}
		for _, l := range waiting {
			l.Done(at(time.Minute), core.Outcome{End: core.EndTimeout, Took: time.Minute, Parts: c.parts})
		}
		if got := p.Pods()[0].State; got != c.want {
			t.Errorf("%s: the pod is %v, want %v", c.name, got, c.want)
		}
	}
}

func TestSmallRequestsSayLittleAboutALargeOne(t *testing.T) {
	small := core.Query{Request: core.Request{PromptBytes: 700, MaxTokens: 8}}
	for name, c := range map[string]struct {
		served, held core.Query
		isPatient    bool
	}{
		"the same size":             {small, small, false},
		"twice the size":            {small, core.Query{Request: core.Request{PromptBytes: 1400, MaxTokens: 16}}, false},
		"a longer prompt":           {small, core.Query{Request: core.Request{PromptBytes: 2600, MaxTokens: 8}}, true},
		"a longer response":         {small, core.Query{Request: core.Request{PromptBytes: 700, MaxTokens: 60}}, true},
		"the first without a limit": {small, core.Query{Request: core.Request{PromptBytes: 700}}, true},
		"a longer stream":           {small, core.Query{Request: core.Request{PromptBytes: 700, Streams: true}}, false},
		"a large one after others":  {core.Query{Request: core.Request{PromptBytes: 2600}}, core.Query{Request: core.Request{PromptBytes: 2600}}, false},
	} {
		r := newRegion(t, "a=llama:4")
		for range 5 {
			r.start(c.served).Done(r.now, core.Outcome{End: core.EndServed, Took: 300 * time.Millisecond})
		}
		due := evict.OverdueFactor * r.start(c.held).UsualWait(r.now, c.held.PromptBytes, c.held.Streams)
		isRight := due > 0 && due <= 25*time.Second
		if c.isPatient {
			isRight = due == 2*time.Minute
		}
		if !isRight {
			t.Errorf("%s is overdue after %v", name, due)
		}
	}
}

func TestPublishedServiceTimeFollowsOnlyRealChanges(t *testing.T) {
	p, rng, now := ready("a=llama"), rand.New(rand.NewPCG(1, 0)), epoch
	serve := func(period, median time.Duration) (published []core.Micros) {
		for end := now.Add(period); now.Before(end); now = now.Add(250 * time.Millisecond) {
			took := time.Duration(float64(median) * math.Exp(1.3*rng.NormFloat64()))
			l, _ := p.Claim(now, core.Query{Request: core.Request{Model: "llama"}})
			l.Done(now, core.Outcome{End: core.EndServed, TTFT: took, Took: took})
			published = append(published, p.Models(now, nil)[0].Residence)
		}
		return slices.Compact(published)
	}
	serve(2*time.Minute, time.Second)
	steady := serve(8*time.Minute, time.Second)
	if len(steady) > 4 {
		t.Errorf("under a steady load, the service time was %v", steady)
	}
	if slowed := serve(20*time.Second, 4*time.Second); slices.Max(slowed) < 2*steady[0] {
		t.Errorf("in 20 s at a quarter of the speed, it was %v", slowed)
	}
}
