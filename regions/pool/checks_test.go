package pool_test

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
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

func (r *region) wantVerdict(when string, kind verdict.Kind, state core.PodState) pool.PodInfo {
	r.t.Helper()
	got, _ := r.pool.Pod("a", "llama")
	if got.Verdict != kind || got.State != state {
		r.t.Fatalf("%s: the pod is %v and %v (%s), want %v and %v", when, got.Verdict, got.State, got.Why, kind, state)
	}
	return got
}

func TestBusyPodStaysIn(t *testing.T) {
	r := newRegion(t, "a=llama:64")
	stream := r.start(core.Query{Request: core.Request{Streams: true}})
	r.timeOut(stream.Progress().Mark)
	for range 60 {
		r.wantVerdict("while it delivers", verdict.Serving, core.PodReady)
		stream.Progress().Mark()
		r.wait(1500 * time.Millisecond)
	}
	r.wait(time.Second)
	r.wantVerdict("once it is silent", verdict.Paused, core.PodGone)
	if _, refusal := r.pool.Claim(r.now, core.Query{Request: core.Request{Model: "llama"}}); refusal != pool.NoPod || stream.PodWentDown() {
		t.Errorf("paused: claim %v, lost %v", refusal, stream.PodWentDown())
	}
	stream.Progress().Mark()
	r.wait(pool.CanariesEvery)
	r.wantVerdict("when it goes on", verdict.Serving, core.PodReady)
	if r.checked(recovered) {
		t.Error("a pod that kept streaming counts as restarted")
	}
	r.wantVerdict("when it answers again", verdict.Serving, core.PodReady)
}

func TestBusyPodIsChosenLast(t *testing.T) {
	r := newRegion(t, "a=llama:8 b=llama:4")
	r.timeOut(r.start(core.Query{Pods: []core.PodID{"a"}}).Progress().Mark)
	got := ""
	for range 6 {
		got += string(r.start(core.Query{}).Pod().ID)
	}
	if got != "bbbbaa" {
		t.Errorf("requests went to %s", got)
	}
}

func TestFrozenPodIsPausedAtOnce(t *testing.T) {
	r := newRegion(t, "a=llama:64")
	stream := r.start(core.Query{Request: core.Request{Streams: true}})
	stream.Progress().Mark()
	r.wait(pool.CanariesEvery)
	r.timeOut(func() {})
	r.wantVerdict("after the timeout", verdict.Paused, core.PodGone)
	if !r.checked(recovered) {
		t.Error("a pod that delivered nothing may have restarted")
	}
	r.wantVerdict("when it answers again", verdict.Serving, core.PodWarming)
}

func TestLeavingAPausedPodDoesNotEjectIt(t *testing.T) {
	r := newRegion(t, "a=llama:64 b=llama:64")
	var running []*pool.Lease
	for range 20 {
		running = append(running, r.start(core.Query{Pods: []core.PodID{"a"}}))
	}
	r.timeOut(func() {})
	for _, l := range running[1:] {
		l.Done(r.now, core.Outcome{End: core.EndPodLost})
	}
	running[0].Progress().Mark()
	r.wait(time.Second)
	r.wantVerdict("when it goes on", verdict.Serving, core.PodReady)
}

func TestRequestsOfADeadPodAreLost(t *testing.T) {
	r := newRegion(t, "a=llama:64")
	early, late := r.start(core.Query{}), r.start(core.Query{Request: core.Request{Streams: true}})
	r.wait(time.Second)
	r.checked(verdict.Checks{Finding: verdict.NotReady})
	if !early.PodWentDown() || early.Verdict(r.now).Kind != verdict.Dead {
		t.Errorf("lost %v, verdict %+v", early.PodWentDown(), early.Verdict(r.now))
	}
	early.Done(r.now, core.Outcome{End: core.EndFailed})
	if got := r.wantVerdict("dead", verdict.Dead, core.PodGone); got.Failed != 1 {
		t.Errorf("%d failures are attributed to the pod, want 1", got.Failed)
	}
	r.wait(time.Second)
	r.checked(recovered)
	if next := r.start(core.Query{}); !late.PodWentDown() || next.PodWentDown() {
		t.Errorf("after the restart: an old request is lost %v, a new one %v", late.PodWentDown(), next.PodWentDown())
	}
}

// fill offers pod a requests for as long as the pool has room. The pod refuses all beyond capacity.
func (r *region) fill(running *[]*pool.Lease, capacity int) (refused int) {
	for {
		l, refusal := r.pool.Claim(r.now, core.Query{Request: core.Request{Model: "llama"}, Pods: []core.PodID{"a"}})
		switch {
		case refusal != pool.Claimed:
			return refused
		case len(*running) < capacity:
			*running = append(*running, l)
		default:
			refused++
			l.RecordRefusal()
			l.Done(r.now, core.Outcome{End: core.EndPodError})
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
			if got := r.wantVerdict("at capacity", verdict.Full, core.PodReady); got.Slots != cmp.Or(capacity, 64) || got.Failed != 0 {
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
		l, refusal := r.pool.Claim(r.now, core.Query{Request: core.Request{Model: "llama", Key: key}})
		if refusal == pool.Claimed {
			l.RecordRefusal()
			l.Done(r.now, core.Outcome{End: core.EndPodError})
		}
		return refusal == pool.Claimed
	}
	asked := 0
	for range 40 {
		r.start(core.Query{Request: core.Request{Key: "good"}})
		for refuse("bad") {
			asked++
		}
		if r.pool.AllServe("llama", core.HTTP) {
			t.Fatal("the queue may hold other senders behind the refused one")
		}
		r.wait(pool.CanariesEvery)
	}
	if got := r.wantVerdict("one sender refused", verdict.Serving, core.PodReady); got.Slots != 64 || asked == 0 || asked > 10 {
		t.Errorf("%d slots after %d refusals in 10 s; want 64, and at most one refusal a second", got.Slots, asked)
	}
	refuse("good")
	if got := r.wantVerdict("two senders refused", verdict.Full, core.PodReady); got.Slots != 40 {
		t.Errorf("%d slots, want 40", got.Slots)
	}
}

func TestRefusalsOfTwoSendersLimitNoOther(t *testing.T) {
	r := newRegion(t, "a=llama:64")
	refuse := func(key string, from core.RegionID) {
		if l, refusal := r.pool.Claim(r.now, core.Query{Request: core.Request{Model: "llama", Key: key, From: from}}); refusal == pool.Claimed {
			l.RecordRefusal()
			l.Done(r.now, core.Outcome{End: core.EndPodError})
		}
	}
	var running []*pool.Lease
	for range 20 {
		running = append(running, r.start(core.Query{Request: core.Request{Key: "good"}}))
		for _, from := range []core.RegionID{"", "us", "ap"} {
			refuse("bad", from)
			refuse("worse", from)
		}
		r.wait(pool.CanariesEvery)
	}
	if got := r.wantVerdict("two senders refused", verdict.Serving, core.PodReady); got.Slots != 64 {
		t.Errorf("%d slots, want 64", got.Slots)
	}
	refuse("good", "")
	for _, l := range running[1:] {
		l.Done(r.now, core.Outcome{End: core.EndServed})
	}
	refuse("bad", "")
	refuse("worse", "")
	if got := r.wantVerdict("all senders refused", verdict.Serving, core.PodReady); got.Slots != 20 {
		t.Errorf("%d slots, want the 20 at which the third sender was refused", got.Slots)
	}
}

func TestRefusalIsForgottenWithoutLoad(t *testing.T) {
	r := newRegion(t, "a=llama:64")
	var running []*pool.Lease
	r.fill(&running, 1)
	running[0].Done(r.now, core.Outcome{End: core.EndClientGone})
	r.wait(time.Second)
	r.fill(new([]*pool.Lease), 0)
	r.wait(4 * time.Minute)
	if got := r.wantVerdict("idle", verdict.Serving, core.PodReady); got.Slots != 64 {
		t.Errorf("%d slots, want 64", got.Slots)
	}
}

func TestOnlyPodIsShownAsStalled(t *testing.T) {
	r := newRegion(t, "a=llama:8")
	r.canariesGet(core.SawTimeout)
	r.start(core.Query{Request: core.Request{Streams: true}})
	r.wait(10 * time.Second)
	r.wantVerdict("silent", verdict.Full, core.PodReady)
	r.wait(10 * time.Minute)
	if got := r.wantVerdict("stalled", verdict.Failing, core.PodEjected); !strings.HasPrefix(got.Why, "stalled") {
		t.Errorf("the reason is %q", got.Why)
	}
	r.start(core.Query{}) // it remains the last resort
}

// markUnready lists the pods of text again, with the given ones unready.
func markUnready(p *pool.Pool, text string, unready ...core.PodID) {
	set := pods(text)
	for i := range set {
		set[i].Unready = slices.Contains(unready, set[i].ID)
	}
	p.SetPods(epoch, set)
}

// claimedPods claims n slots, and returns their pods in order.
func claimedPods(t *testing.T, p *pool.Pool, n int) (ids string) {
	t.Helper()
	for range n {
		ids += string(claim(t, p, "llama").Pod().ID)
	}
	return ids
}

func TestUnreadyPodGetsOnlyWhatReadyPodsCannotTake(t *testing.T) {
	const text = "a=llama:3 b=llama:3"
	p := ready(text)
	changed(p)
	markUnready(p, text, "a")
	if !changed(p) {
		t.Error("no new status is asked for")
	}
	wantStatus := func(slots, pods int) {
		t.Helper()
		m := p.Models(epoch, nil)[0]
		if _, counted, _ := p.Occupancy(epoch, "llama"); m.Slots != core.Slots(slots) || m.Pods.Ready != 1 || m.Pods.Warming != 1 || counted != pods {
			t.Errorf("%v slots on %+v, of which %d count; want %d slots and %d pods", m.Slots, m.Pods, counted, slots, pods)
		}
	}
	wantStatus(3, 1)
	if info, _ := p.Pod("a", "llama"); !strings.Contains(info.Why, "not ready in Kubernetes") {
		t.Errorf("the reason is %q", info.Why)
	}
	if l, _ := p.Claim(epoch, core.Query{Request: core.Request{Model: "llama", NoSlot: true}}); l.Pod().ID != "b" {
		t.Error("a request without a slot went to the unready pod")
	}
	if got := claimedPods(t, p, 5); got != "bbbaa" {
		t.Errorf("requests went to %s", got)
	}
	wantStatus(5, 2)
	markUnready(p, text)
	wantShow(t, p, "a/llama ready 2/3; b/llama ready 3/3")
}

func TestReadinessMakesNoDifferenceWithoutAReadyPod(t *testing.T) {
	const text = "a=llama:8 b=llama:8 c=llama:8"
	for name, c := range map[string]struct {
		unready []core.PodID
		dead    core.PodID
		slots   int
	}{
		"all are unready":       {[]core.PodID{"a", "b", "c"}, "", 24},
		"the ready pod is dead": {[]core.PodID{"a", "b"}, "c", 16},
	} {
		p := ready(text)
		markUnready(p, text, c.unready...)
		p.SetChecks(epoch, c.dead, "llama", checksFor[core.PodGone])
		if got := p.Models(epoch, nil)[0].Slots; got != core.Slots(c.slots) {
			t.Errorf("%s: %v slots, want %d", name, got, c.slots)
		}
		if got := claimedPods(t, p, 6); !strings.Contains(got, "a") || !strings.Contains(got, "b") {
			t.Errorf("%s: requests went to %s", name, got)
		}
	}
}

func TestPodThatTurnsUnreadyKeepsItsRequestsAndState(t *testing.T) {
	const text = "a=llama:8 b=llama:8"
	p := caching(text)
	complete(t, p, epoch, turn(1, 1), 0, "a")
	pinned := core.Query{Request: core.Request{Model: "llama"}, Pods: []core.PodID{"a"}}
	running, _ := p.Claim(epoch, pinned)
	before := running.Condition(epoch)
	markUnready(p, text, "a")
	if got := running.Condition(epoch); got != before || running.PodWentDown() {
		t.Errorf("a running request finds its pod %+v, and before %+v", got, before)
	}
	if _, refusal := p.Claim(epoch, pinned); refusal != pool.Claimed || p.Check(pinned) != pool.Claimed {
		t.Errorf("a request for state on the pod: %v", refusal)
	}
	if got := complete(t, p, at(5*time.Second), turn(1, 2), 0); got != "b" {
		t.Errorf("the conversation stayed on %s, although a ready pod has room", got)
	}
}

// A burst exceeds the guessed size of a ready pod, which is no reason to think that the pod is full.
func TestBurstWaitsForTheGuessOfAReadyPod(t *testing.T) {
	const text = "a=llama b=llama"
	p := caching(text)
	markUnready(p, text, "a")
	claimed := 0
	for step := time.Duration(0); claimed < 200; step += 10 * time.Millisecond {
		l, refusal := p.Claim(at(step), core.Query{Request: core.Request{Model: "llama"}})
		switch {
		case step > time.Minute || l == nil && refusal != pool.Full:
			t.Fatalf("after %v and %d requests: %v", step, claimed, refusal)
		case l == nil:
		case l.Pod().ID == "a":
			t.Fatalf("request %d went to the unready pod", claimed+1)
		default:
			claimed++
		}
	}
}
