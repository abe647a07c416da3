package pool_test

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

var recovered = verdict.Checks{Finding: verdict.Passing, Recovered: true}

// checked sets the result of pod a's checks, and reports whether the pool takes the pod to have restarted.
func (r *region) checked(c verdict.Checks) bool { return r.pool.SetChecks(r.now, "a", "llama", c) }

// timeOut lets a check of pod a time out, and calls meanwhile while it runs.
func (r *region) timeOut(meanwhile func()) {
	began := r.now
	r.wait(pool.CanariesEvery)
	meanwhile()
	r.wait(pool.CanariesEvery)
	if r.checked(verdict.Checks{Finding: verdict.Unanswered, Since: began}) {
		r.t.Error("a timeout discarded what is known about the pod")
	}
}

func (r *region) wantVerdict(when string, kind verdict.Kind, state regions.PodState) pool.PodInfo {
	r.t.Helper()
	got, _ := r.pool.Pod("a", "llama")
	if got.Verdict != kind || got.State != state {
		r.t.Fatalf("%s: the pod is %v and %v (%s), want %v and %v", when, got.Verdict, got.State, got.Why, kind, state)
	}
	return got
}

func TestBusyPodStaysIn(t *testing.T) {
	r := newRegion(t, "a=llama:64")
	stream := r.start(regions.Request{Streams: true})
	r.timeOut(stream.Progress().Mark)
	for range 60 {
		r.wantVerdict("while it delivers", verdict.Serving, regions.PodReady)
		stream.Progress().Mark()
		r.wait(1500 * time.Millisecond)
	}
	r.wait(time.Second)
	r.wantVerdict("once it is silent", verdict.Paused, regions.PodGone)
	if _, refusal := r.pool.Claim(r.now, regions.Request{Model: "llama"}); refusal != pool.NoPod || stream.Lost() {
		t.Errorf("paused: claim %v, lost %v", refusal, stream.Lost())
	}
	stream.Progress().Mark()
	r.wait(pool.CanariesEvery)
	r.wantVerdict("when it goes on", verdict.Serving, regions.PodReady)
	if r.checked(recovered) {
		t.Error("a pod that kept streaming counts as restarted")
	}
	r.wantVerdict("when it answers again", verdict.Serving, regions.PodReady)
}

func TestBusyPodIsChosenLast(t *testing.T) {
	r := newRegion(t, "a=llama:8 b=llama:4")
	r.timeOut(r.start(regions.Request{Pods: []regions.PodID{"a"}}).Progress().Mark)
	got := ""
	for range 6 {
		got += string(r.start(regions.Request{}).Pod().ID)
	}
	if got != "bbbbaa" {
		t.Errorf("requests went to %s", got)
	}
}

func TestFrozenPodIsPausedAtOnce(t *testing.T) {
	r := newRegion(t, "a=llama:64")
	stream := r.start(regions.Request{Streams: true})
	stream.Progress().Mark()
	r.wait(pool.CanariesEvery)
	r.timeOut(func() {})
	r.wantVerdict("after the timeout", verdict.Paused, regions.PodGone)
	if !r.checked(recovered) {
		t.Error("a pod that delivered nothing may have restarted")
	}
	r.wantVerdict("when it answers again", verdict.Serving, regions.PodWarming)
}

func TestLeavingAPausedPodDoesNotEjectIt(t *testing.T) {
	r := newRegion(t, "a=llama:64 b=llama:64")
	var running []*pool.Lease
	for range 20 {
		running = append(running, r.start(regions.Request{Pods: []regions.PodID{"a"}}))
	}
	r.timeOut(func() {})
	for _, l := range running[1:] {
		l.Done(r.now, regions.Outcome{End: regions.EndPodLost})
	}
	running[0].Progress().Mark()
	r.wait(time.Second)
	r.wantVerdict("when it goes on", verdict.Serving, regions.PodReady)
}

func TestRequestsOfADeadPodAreLost(t *testing.T) {
	r := newRegion(t, "a=llama:64")
	early, late := r.start(regions.Request{}), r.start(regions.Request{Streams: true})
	r.wait(time.Second)
	r.checked(verdict.Checks{Finding: verdict.NotReady})
	if !early.Lost() || early.Verdict(r.now).Kind != verdict.Dead {
		t.Errorf("lost %v, verdict %+v", early.Lost(), early.Verdict(r.now))
	}
	early.Done(r.now, regions.Outcome{End: regions.EndFailed})
	if got := r.wantVerdict("dead", verdict.Dead, regions.PodGone); got.Failed != 1 {
		t.Errorf("%d failures are attributed to the pod, want 1", got.Failed)
	}
	r.wait(time.Second)
	r.checked(recovered)
	if next := r.start(regions.Request{}); !late.Lost() || next.Lost() {
		t.Errorf("after the restart: an old request is lost %v, a new one %v", late.Lost(), next.Lost())
	}
}

// fill offers pod a requests for as long as the pool has room. The pod refuses all beyond capacity.
func (r *region) fill(running *[]*pool.Lease, capacity int) (refused int) {
	for {
		l, refusal := r.pool.Claim(r.now, regions.Request{Model: "llama", Pods: []regions.PodID{"a"}})
		switch {
		case refusal != pool.Claimed:
			return refused
		case len(*running) < capacity:
			*running = append(*running, l)
		default:
			refused++
			l.Full()
			l.Done(r.now, regions.Outcome{End: regions.EndPodError})
		}
	}
}

func TestRefusalLowersSlotsAndEjectsNothing(t *testing.T) {
	for _, capacity := range []int{0, 4} {
		r := newRegion(t, "a=llama:64 b=llama:64")
		var running []*pool.Lease
		refused := 0
		for range 240 {
			refused += r.fill(&running, capacity)
			if got := r.wantVerdict("at capacity", verdict.Full, regions.PodReady); got.Slots != cmp.Or(capacity, 64) || got.Failed != 0 {
				t.Fatalf("capacity %d: %d slots and %d failures", capacity, got.Slots, got.Failed)
			}
			r.wait(pool.CanariesEvery)
		}
		if most := map[int]int{0: 240, 4: 60}[capacity]; refused > most {
			t.Errorf("capacity %d: %d refusals in a minute, want at most %d", capacity, refused, most)
		}
		for range 40 {
			r.fill(&running, 64)
			r.wait(pool.CanariesEvery)
		}
		if len(running) != 64 {
			t.Errorf("capacity %d: %d requests run 10 s after the limit was lifted, want 64", capacity, len(running))
		}
	}
}

func TestRefusalsOfOneSenderLimitNoOther(t *testing.T) {
	r := newRegion(t, "a=llama:64")
	refuse := func(key string) (asked bool) {
		l, refusal := r.pool.Claim(r.now, regions.Request{Model: "llama", Key: key})
		if refusal == pool.Claimed {
			l.Full()
			l.Done(r.now, regions.Outcome{End: regions.EndPodError})
		}
		return refusal == pool.Claimed
	}
	asked := 0
	for range 40 {
		r.start(regions.Request{Key: "good"})
		for refuse("bad") {
			asked++
		}
		if r.pool.AllServe("llama", regions.HTTP) {
			t.Fatal("the queue may hold other senders behind the refused one")
		}
		r.wait(pool.CanariesEvery)
	}
	if got := r.wantVerdict("one sender refused", verdict.Serving, regions.PodReady); got.Slots != 64 || asked == 0 || asked > 10 {
		t.Errorf("%d slots after %d refusals in 10 s; want 64, and at most one refusal a second", got.Slots, asked)
	}
	refuse("good")
	if got := r.wantVerdict("two senders refused", verdict.Full, regions.PodReady); got.Slots != 40 {
		t.Errorf("%d slots, want 40", got.Slots)
	}
}

func TestRefusalsOfTwoSendersLimitNoOther(t *testing.T) {
	r := newRegion(t, "a=llama:64")
	refuse := func(key string, from regions.ID) {
		if l, refusal := r.pool.Claim(r.now, regions.Request{Model: "llama", Key: key, From: from}); refusal == pool.Claimed {
			l.Full()
			l.Done(r.now, regions.Outcome{End: regions.EndPodError})
		}
	}
	var running []*pool.Lease
	for range 20 {
		running = append(running, r.start(regions.Request{Key: "good"}))
		for _, from := range []regions.ID{"", "us", "ap"} {
			refuse("bad", from)
			refuse("worse", from)
		}
		r.wait(pool.CanariesEvery)
	}
	if got := r.wantVerdict("two senders refused", verdict.Serving, regions.PodReady); got.Slots != 64 {
		t.Errorf("%d slots, want 64", got.Slots)
	}
	refuse("good", "")
	for _, l := range running[1:] {
		l.Done(r.now, regions.Outcome{End: regions.EndServed})
	}
	refuse("bad", "")
	refuse("worse", "")
	if got := r.wantVerdict("all senders refused", verdict.Serving, regions.PodReady); got.Slots != 20 {
		t.Errorf("%d slots, want the 20 at which the third sender was refused", got.Slots)
	}
}

func TestRefusalIsForgottenWithoutLoad(t *testing.T) {
	r := newRegion(t, "a=llama:64")
	var running []*pool.Lease
	r.fill(&running, 1)
	running[0].Done(r.now, regions.Outcome{End: regions.EndClientGone})
	r.wait(time.Second)
	r.fill(new([]*pool.Lease), 0)
	r.wait(4 * time.Minute)
	if got := r.wantVerdict("idle", verdict.Serving, regions.PodReady); got.Slots != 64 {
		t.Errorf("%d slots, want 64", got.Slots)
	}
}

func TestOnlyPodIsShownAsStalled(t *testing.T) {
	r := newRegion(t, "a=llama:8")
	r.canariesGet(regions.SawTimeout)
	r.start(regions.Request{Streams: true})
	r.wait(10 * time.Second)
	r.wantVerdict("silent", verdict.Full, regions.PodReady)
	r.wait(10 * time.Minute)
	if got := r.wantVerdict("stalled", verdict.Failing, regions.PodEjected); !strings.HasPrefix(got.Why, "stalled") {
		t.Errorf("the reason is %q", got.Why)
	}
	r.start(regions.Request{}) // it remains the last resort
}
