package pool_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// stalled returns the pods that hold requests and are reported as stalled.
func (r *region) stalled() (ids []core.PodID) {
	for _, info := range r.pool.Pods() {
		if info.InFlight > 0 && strings.Contains(info.Why, "stalled") {
			ids = append(ids, info.ID)
		}
	}
	return ids
}

// timeToStall waits until a pod is found stalled, but no longer than limit. each runs every second.
func (r *region) timeToStall(limit time.Duration, each func()) time.Duration {
	began := r.now
	for len(r.stalled()) == 0 && r.now.Sub(began) < limit {
		each()
		r.wait(time.Second)
	}
	return r.now.Sub(began)
}

func TestStallDetection(t *testing.T) {
	const never = 5 * time.Minute
	stream, whole := core.Query{Request: core.Request{Streams: true, PromptBytes: 1000}}, core.Query{Request: core.Request{PromptBytes: 1000}}
	for _, c := range []struct {
		name     string
		requests []core.Query // the pod has three slots
		tokens   bool
		canary   core.ObservationKind
		want     time.Duration
	}{
		{"a stream gets no token", []core.Query{stream}, false, core.SawTimeout, 7 * time.Second},
		{"streams that take all slots get no token", []core.Query{stream, stream, stream}, false, core.SawTimeout, 7 * time.Second},
		{"a whole response does not come", []core.Query{whole}, false, core.SawTimeout, 7 * time.Second},
		{"a whole response is just long", []core.Query{whole}, false, core.SawReady, never},
		{"a stream gets tokens while canaries would queue", []core.Query{stream}, true, core.SawTimeout, never},
		{"whole responses take all slots", []core.Query{whole, whole, whole}, false, core.SawTimeout, 14 * time.Second},
		{"a huge prompt is read", []core.Query{{Request: core.Request{Streams: true, PromptBytes: 200_000}}}, false, core.SawTimeout, 63 * time.Second},
		{"canaries cannot tell, and a stream gets no token", []core.Query{stream}, false, 0, 15 * time.Second},
		{"canaries cannot tell, and a whole response may just be long", []core.Query{whole}, false, 0, time.Minute},
		{"the pod is idle", nil, false, core.SawTimeout, never},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRegion(t, "a=llama:3")
			first := r.start(stream)
			first.RecordFirstToken(r.now, 100*time.Millisecond, 1000)
			first.Done(r.now, core.Outcome{End: core.EndServed, TTFT: 100 * time.Millisecond, Took: 5 * time.Second, Parts: true})
			r.wait(time.Second)
			r.canariesGet(c.canary)
			var last *pool.Lease
			for _, req := range c.requests {
				last = r.start(req)
			}
			got := r.timeToStall(never, func() {
				if c.tokens {
					last.Progress().Mark()
				}
			})
			if got != c.want {
				t.Errorf("stalled after %s, want %s", got, c.want)
			}
			if (c.tokens || last == nil) && r.canaries > 0 {
				t.Errorf("sent %d canaries without suspicion", r.canaries)
			}
		})
	}
}

func TestOneStalledPodIsFenced(t *testing.T) {
	r := newRegion(t, "a=llama:2 b=llama:2")
	stuck := r.start(core.Query{Request: core.Request{Streams: true}})
	r.canary = func(pod core.PodID) core.ObservationKind {
		if pod == stuck.Pod().ID {
			return core.SawTimeout
		}
		return core.SawReady
	}
	r.wait(time.Minute)
	if got := r.stalled(); len(got) != 1 || got[0] != stuck.Pod().ID || !stuck.Verdict(r.now).Fenced {
		t.Fatalf("stalls: %+v", got)
	}
	if s := r.status(); s.Failing != 0 || s.Slots != core.Slots(2) || s.Pods.Ejected != 0 {
		t.Errorf("status: %+v; want the other pod's slots, and nothing failing", s)
	}
	r.wait(10 * time.Minute)
	if got := show(r.pool); !strings.Contains(got, string(stuck.Pod().ID)+"/llama ejected") {
		t.Errorf("pods: %s", got)
	}
	for range 2 {
		if l := r.start(core.Query{}); l.Pod().ID == stuck.Pod().ID {
			t.Error("the stalled pod got a request")
		}
	}
	if _, refusal := r.pool.Claim(r.now, core.Query{Request: core.Request{Model: "llama"}}); refusal != pool.Full {
		t.Errorf("with the other pod full: %v", refusal)
	}
	r.start(core.Query{Pods: []core.PodID{stuck.Pod().ID}}) // its state is nowhere else

	stuck.Progress().Mark()
	r.wait(time.Second)
	if s := r.status(); s.Slots != core.Slots(4) {
		t.Errorf("%d milli-slots after the pod sent a token, want all", s.Slots)
	}
}

func TestQuietRegionStallsAsAWhole(t *testing.T) {
	r := newRegion(t, "a=llama:2 b=llama:2 c=llama:2 d=llama:2")
	checked := map[core.PodID]bool{}
	r.canary = func(pod core.PodID) core.ObservationKind {
		checked[pod] = true
		return core.SawTimeout
	}
	r.start(core.Query{Request: core.Request{Streams: true}})
	if r.wait(8 * time.Second); r.status().Failing != 0 || len(checked) != 1 {
		t.Fatalf("one silent pod: failing is %d, and canaries went to %v", r.status().Failing, checked)
	}
	r.start(core.Query{Request: core.Request{Streams: true}})
	for _, wait := range []time.Duration{8 * time.Second, 5 * time.Minute} {
		if r.wait(wait); r.status().Failing != evict.SilentShare || !r.pool.ShouldDivert(r.now, "llama") {
			t.Fatalf("two silent pods: failing is %d", r.status().Failing)
		}
	}
	if r.wait(5 * time.Minute); r.status().Failing != core.Whole {
		t.Error("the model is not failing after ten minutes")
	}
	r.start(core.Query{}) // a request with nowhere else to go still gets a pod
	r.canariesGet(core.SawReady)
	if took := r.timeToRecovery(); took > 10*time.Second {
		t.Errorf("recovery began %s after the repair", took)
	}
}

func TestCanaryErrorsEndAStallOnlyIfTheyLast(t *testing.T) {
	for observed, staysOut := range map[core.ObservationKind]bool{core.SawNotReady: true, core.SawReady: false, 0: false} {
		r := newRegion(t, "a=llama:2")
		r.canariesGet(core.SawTimeout)
		stuck := r.start(core.Query{Request: core.Request{Streams: true}})
		r.wait(time.Minute)
		stuck.Done(r.now, core.Outcome{End: core.EndFailed})
		r.canariesGet(observed)
		r.wait(20 * time.Second)
		if got := r.pool.ShouldDivert(r.now, "llama"); got != staysOut {
			t.Errorf("after 20 s of %v: diverts is %t, want %t", observed, got, staysOut)
		}
		r.wait(20 * time.Second)
		if r.pool.ShouldDivert(r.now, "llama") {
			t.Errorf("after 40 s of %v: requests are still diverted", observed)
		}
	}
}

func TestIdleEngineIsCheckedWhenAnotherStalls(t *testing.T) {
	for observed, want := range map[core.ObservationKind]core.Permille{core.SawTimeout: evict.SilentShare, core.SawReady: 0} {
		r := newRegion(t, "a=llama:2 b=llama:2")
		checks := 0
		r.canary = func(pod core.PodID) core.ObservationKind {
			if pod == "a" {
				return core.SawTimeout
			}
			checks++
			return observed
		}
		r.start(core.Query{Request: core.Request{Streams: true}, Pods: []core.PodID{"a"}})
		r.pool.SetFacts(r.now, "b", "llama", core.Facts{At: r.now})
		r.wait(14 * time.Second)
		if got := r.status().Failing; got != want {
			t.Errorf("%v on the idle pod: failing is %d, want %d", observed, got, want)
		}
		if want == 0 && checks != 1 {
			t.Errorf("the healthy pod got %d canaries, want 1", checks)
		}
	}
}

func TestEngineCounterShowsProgress(t *testing.T) {
	for step, stalls := range map[int64]bool{40: false, 0: true} {
		r := newRegion(t, "a=llama:32")
		r.serve(1000, 100*time.Millisecond)
		r.wait(time.Second)
		r.canariesGet(core.SawTimeout) // they queue behind the responses
		for range 6 {
			r.start(core.Query{Request: core.Request{PromptBytes: 1000}})
		}
		generated := int64(100)
		took := r.timeToStall(time.Minute, func() {
			generated += step
			r.pool.SetFacts(r.now, "a", "llama", core.Facts{Active: 4, Waiting: 2, Generated: generated, At: r.now})
		})
		if took < time.Minute != stalls {
			t.Errorf("with %d tokens a second, the wait for a stall ended after %s", step, took)
		}
	}
}

func TestPodOfUnknownSizeMayBeFull(t *testing.T) {
	for name, c := range map[string]struct {
		ranAtOnce int
		generated int64
		want      time.Duration
	}{
		"it may have two slots":      {2, 0, 63 * time.Second},
		"it has run three at once":   {3, 0, 7 * time.Second},
		"its token counter is stuck": {2, 100, 7 * time.Second},
	} {
		r := newRegion(t, "a=llama")
		var earlier []*pool.Lease
		for range c.ranAtOnce {
			earlier = append(earlier, r.start(core.Query{}))
		}
		for _, l := range slices.Backward(earlier) {
			l.Done(r.now, core.Outcome{End: core.EndServed, TTFT: time.Second, Took: time.Second})
		}
		r.pool.SetFacts(r.now, "a", "llama", core.Facts{Active: -1, Waiting: -1, Generated: c.generated, At: r.now})
		r.wait(time.Second)
		r.canariesGet(core.SawTimeout)
		r.start(core.Query{})
		r.start(core.Query{})
		if got := r.timeToStall(5*time.Minute, func() {}); got != c.want {
			t.Errorf("%s: stalled after %s, want %s", name, got, c.want)
		}
	}
}

func TestOnlyAStillCounterWithoutPromptsProvesAStall(t *testing.T) {
	for name, c := range map[string]struct {
		generated int64
		unread    bool // a further request has had no output
		active    int
		open      int
		want      evict.Health
	}{
		"all requests have had output":     {100, false, 1, 1, evict.Frozen},
		"there is no counter":              {0, false, 1, 0, evict.Halted},
		"a prompt is unread":               {100, true, 1, 0, evict.Halted},
		"the engine has other clients":     {100, false, 2, 0, evict.Halted},
		"it reads another client's prompt": {100, false, 1, 2, evict.Halted},
	} {
		r := newRegion(t, "a=llama:4")
		r.canariesGet(core.SawTimeout)
		stream := r.start(core.Query{Request: core.Request{Streams: true}})
		if stream.RecordFirstToken(r.now, time.Second, 10); c.unread {
			r.start(core.Query{})
		}
		for range 40 {
			r.pool.SetFacts(r.now, "a", "llama", core.Facts{Active: c.active, Open: c.open, Generated: c.generated, At: r.now})
			r.wait(time.Second)
		}
		failing := r.status().Failing == core.Whole
		if got := stream.Condition(r.now).Health; got != c.want || failing != (got == evict.Frozen) {
			t.Errorf("%s: the health is %d, want %d; failing: %t", name, got, c.want, failing)
		}
	}
}

func TestFullEngineIsCheckedOnlyIfTheModelIsSilent(t *testing.T) {
	for _, isSilent := range []bool{false, true} {
		r := newRegion(t, "a=llama:2 b=llama:2")
		checked := false
		r.canary = func(pod core.PodID) core.ObservationKind {
			checked = checked || pod == "b"
			return core.SawTimeout
		}
		r.start(core.Query{Request: core.Request{Streams: true}, Pods: []core.PodID{"a"}})
		for range 30 {
			r.pool.SetFacts(r.now, "b", "llama", core.Facts{At: r.now, Active: 2})
			if isSilent {
				r.pool.SuspectStall(r.now, "llama")
			}
			r.wait(500 * time.Millisecond)
		}
		if checked != isSilent {
			t.Errorf("another agent finds the model silent: %t; the full pod was checked: %t", isSilent, checked)
		}
	}
}

func TestRestartedPodThatHangsIsFencedBeforeItFills(t *testing.T) {
	r := newRegion(t, "a=llama:8 b=llama:8")
	r.pool.SetChecks(r.now, "a", "llama", checksFor[core.PodGone])
	r.pool.SetChecks(r.now, "a", "llama", checksFor[core.PodWarming])
	r.canary = func(pod core.PodID) core.ObservationKind {
		if pod == "a" {
			return core.SawTimeout
		}
		return core.SawReady
	}
	stuck := 0
	took := r.timeToStall(5*time.Minute, func() {
		var served []*pool.Lease
		for range 8 {
			if l := r.start(core.Query{}); l.Pod().ID == "a" {
				stuck++
			} else {
				served = append(served, l)
			}
		}
		for _, l := range served {
			l.Done(r.now, core.Outcome{End: core.EndServed, TTFT: time.Second, Took: time.Second})
		}
	})
	if took > 10*time.Second || stuck == 0 || stuck == 8 {
		t.Errorf("fenced after %s with %d requests, want within its slow start and with free slots", took, stuck)
	}
}

func TestLimitAfterAStall(t *testing.T) {
	for name, c := range map[string]struct {
		version     uint32 // of the model during the stall
		least, most int
	}{
		"is the one from before":         {1, 40, 64},
		"is forgotten for a new version": {2, 256, 256},
	} {
		r := newRegion(t, "a=llama:256")
		report := func(version uint32, active, waiting int) {
			for range 3 {
				r.wait(time.Second)
				r.pool.SetFacts(r.now, "a", "llama", core.Facts{At: r.now, Active: active, Waiting: waiting, Fingerprint: core.Fingerprint{Version: version}})
			}
		}
		report(1, 40, 24)
		report(1, 0, 0)
		stream := r.start(core.Query{Request: core.Request{Streams: true}})
		r.canariesGet(core.SawTimeout)
		if r.timeToStall(time.Hour, func() {}) == time.Hour {
			t.Fatal("the pod did not stall")
		}
		report(c.version, 2, 24)
		stream.Progress().Mark()
		report(c.version, 1, 0)
		if got, _ := r.pool.PodSize("llama"); got < core.Slots(c.least) || got > core.Slots(c.most) {
			t.Errorf("%s: %d milli-slots, want %d to %d slots", name, got, c.least, c.most)
		}
	}
}
