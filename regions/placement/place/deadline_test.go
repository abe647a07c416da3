package place_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

func TestOneDeadline(t *testing.T) {
	const limit = 3 * time.Second
	others := &elsewhere{room: []core.RegionID{"a", "b", "c", "d"}, knows: []core.ModelName{llama}}
	s := &place.Search{Places: &place.Places{Pool: podsOf(1), Spill: others}, Query: &core.Query{Request: core.Request{Model: llama}}}
	for i, want := range []struct {
		wait  time.Duration
		found string
	}{{0, "region a"}, {2 * time.Second, "region b"}, {time.Second, "region c"}, {1, "pass"}} {
		now := at(1000 * i)
		s.Begin(now)
		if wait, found := s.Queued(now, limit).MaxWait, word(s.Try(now, admit.QueueState{}), s); wait != want.wait || found != want.found {
			t.Errorf("after %d s: %v, %s; want %v", i, wait, found, want)
		}
	}
	s.Ran(time.Second, false)
	if got := s.Queued(at(3000), limit).MaxWait; got != time.Second {
		t.Errorf("%v left, want the second spent in a pod", got)
	}
	s.Ran(time.Second, true)
	s.Queued(at(9000), limit)
	if s.Expired(at(11999)) || !s.Expired(at(12000)) {
		t.Error("a resumed stream did not get a new deadline")
	}
}

func TestRestrictedRequests(t *testing.T) {
	pods := podsOf(1, "busy", "down", "free")
	pods.SetChecks(epoch, "down", llama, verdict.Checks{Finding: verdict.NotReady})
	pods.Claim(epoch, core.Query{Request: core.Request{Model: llama}, Pods: []core.PodID{"busy"}})
	for _, c := range []struct {
		pod     core.PodID
		adapter core.ModelName
		want    string
	}{
		{"busy", "", "pass"}, {"down", "", "pinned-pod-out"}, {"removed", "", "pinned-pod-out"}, {"down", "sql", "region eu"}, {"free", "", "pod free"},
	} {
		s := &place.Search{
			Places: &place.Places{Pool: pods, Spill: &elsewhere{room: []core.RegionID{"eu"}}, SpilledIn: new(place.SpilledIn)},
			Query:  &core.Query{Request: core.Request{Model: llama, Adapter: c.adapter}, Pods: []core.PodID{c.pod}},
		}
		if got := word(s.Try(epoch, admit.QueueState{Overflow: true}), s); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestScaleFromZeroWaits(t *testing.T) {
	starting, empty := podsOf(1, "a"), podsOf(1, "a")
	starting.SetChecks(epoch, "a", llama, verdict.Checks{Finding: verdict.NotReady})
	empty.SetPods(epoch, nil)
	for _, p := range []place.Pool{starting, empty} {
		s := &place.Search{Places: &place.Places{Pool: p}, Query: &core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI}}}
		if got := word(s.Try(epoch, admit.QueueState{}), s); got != "pass" || s.Futile() {
			t.Errorf("got %s, want it to wait", got)
		}
	}
}
