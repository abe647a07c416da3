package pool_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// markUnready lists the pods of text again, with the given ones unready.
func markUnready(p *pool.Pool, text string, unready ...regions.PodID) {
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
		if _, counted, _ := p.Occupancy(epoch, "llama"); m.Slots != regions.Slots(slots) || m.Pods.Ready != 1 || m.Pods.Warming != 1 || counted != pods {
			t.Errorf("%v slots on %+v, of which %d count; want %d slots and %d pods", m.Slots, m.Pods, counted, slots, pods)
		}
	}
	wantStatus(3, 1)
	if info, _ := p.Pod("a", "llama"); !strings.Contains(info.Why, "not ready in Kubernetes") {
		t.Errorf("the reason is %q", info.Why)
	}
	if l, _ := p.Claim(epoch, regions.Request{Model: "llama", Aside: true}); l.Pod().ID != "b" {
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
		unready []regions.PodID
		dead    regions.PodID
		slots   int
	}{
		"all are unready":       {[]regions.PodID{"a", "b", "c"}, "", 24},
		"the ready pod is dead": {[]regions.PodID{"a", "b"}, "c", 16},
	} {
		p := ready(text)
		markUnready(p, text, c.unready...)
		p.SetState(epoch, c.dead, "llama", regions.PodGone)
		if got := p.Models(epoch, nil)[0].Slots; got != regions.Slots(c.slots) {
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
	pinned := regions.Request{Model: "llama", Pods: []regions.PodID{"a"}}
	running, _ := p.Claim(epoch, pinned)
	before := running.Condition(epoch)
	markUnready(p, text, "a")
	if got := running.Condition(epoch); got != before || running.Lost() {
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
		l, refusal := p.Claim(at(step), regions.Request{Model: "llama"})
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
