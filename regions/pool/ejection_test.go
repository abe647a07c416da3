package pool_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// clinic is a pool whose pods have scripted outcomes.
type clinic struct {
	*pool.Pool
	t    *testing.T
	now  time.Time
	ends map[core.PodID]core.End
	got  map[core.PodID]int
}

func newClinic(t *testing.T, text string) *clinic {
	return &clinic{
		Pool: ready(text), t: t, now: epoch,
		ends: map[core.PodID]core.End{}, got: map[core.PodID]int{},
	}
}

// serve lets n requests come, a hundred at a time 10 ms apart, and end.
func (c *clinic) serve(n int) {
	c.t.Helper()
	for range n {
		c.now = c.now.Add(10 * time.Millisecond)
		l, refusal := c.Claim(c.now, core.Query{Request: core.Request{Model: "llama", Replayable: true}})
		if refusal != pool.Claimed {
			c.t.Fatalf("at %v: %v", c.now.Sub(epoch), refusal)
		}
		id := l.Pod().ID
		c.got[id]++
		ttft, end := 200*time.Millisecond, c.ends[id]
		if end == 0 {
			end = core.EndServed
		}
		if end == core.EndServed {
			l.RecordFirstToken(c.now, ttft, 1000)
		}
		l.Done(c.now, core.Outcome{End: end, TTFT: ttft, Took: ttft, Prompt: 1000})
	}
}

// states summarizes the pods' states as a string.
func (c *clinic) states(st core.PodState) string {
	var out []string
	for _, i := range c.Pods() {
		if i.State == st {
			out = append(out, string(i.ID))
		}
	}
	return strings.Join(out, " ")
}

func TestErrorsEject(t *testing.T) {
	for _, end := range []core.End{core.EndPodError, core.EndPodLost, core.EndTimeout} {
		c := newClinic(t, "a=llama:8 b=llama:8 c=llama:8 d=llama:8")
		changed(c.Pool)
		c.ends["b"] = end
		c.serve(40)
		if got := c.states(core.PodEjected); got != "b" || c.got["b"] != 5 {
			t.Errorf("%v: %q is ejected after %d requests, want b after 5", end, got, c.got["b"])
		}
		if !changed(c.Pool) {
			t.Error("Changed was not signaled")
		}
		// It is tried by one request after 5 s, then after 10 s more, and when that
		// is served it is back.
		c.now = epoch.Add(6 * time.Second)
		c.serve(40)
		if got := c.states(core.PodEjected); got != "b" || c.got["b"] != 6 {
			t.Errorf("%v: on trial %q is ejected after %d requests, want b after 6", end, got, c.got["b"])
		}
		c.now = epoch.Add(17 * time.Second)
		c.ends["b"] = core.EndServed
		c.serve(40)
		if got := c.states(core.PodWarming); got != "b" {
			t.Errorf("%v: warming are %q", end, got)
		}
		c.now = epoch.Add(30 * time.Second)
		c.serve(40)
		if got := c.states(core.PodReady); got != "a b c d" {
			t.Errorf("%v: ready are %q", end, got)
		}
	}
}

func TestPodOnTrialStaysAtOneSlotUntilItAnswers(t *testing.T) {
	c := newClinic(t, "a=llama:8 b=llama:8 c=llama:8 d=llama:8")
	c.ends["b"] = core.EndPodError
	c.serve(40)
	running := map[core.PodID]int{}
	for i := range 40 {
		now := at(6*time.Second + time.Duration(i)*100*time.Millisecond)
		if l, _ := c.Claim(now, core.Query{Request: core.Request{Model: "llama", Replayable: true}}); l != nil {
			running[l.Pod().ID]++
		}
	}
	if running["a"] != 8 || running["b"] != 1 {
		t.Errorf("got %v, want 8 requests on a and 1 on b", running)
	}
}

// TestSuspectPodIsLastDuringRetry checks that a suspect pod is used last while its failed request
// is retried elsewhere.
func TestSuspectPodIsLastDuringRetry(t *testing.T) {
	claim := func(p *pool.Pool) *pool.Lease {
		l, refusal := p.Claim(epoch, core.Query{Request: core.Request{Model: "llama", Replayable: true}})
		if refusal != pool.Claimed {
			t.Fatal(refusal)
		}
		return l
	}
	for what, end := range map[string]func(*pool.Lease){
		"blamed": func(l *pool.Lease) { l.RecordFailure(epoch) }, "trusted": (*pool.Lease).ClearSuspicion,
	} {
		p := ready("a=llama:3 b=llama:3")
		failed := claim(p)
		failed.Done(epoch, core.Outcome{End: core.EndFailed})
		failed.MarkSuspect()
		failed.MarkSuspect() // idempotent
		doubted := failed.Pod().ID
		for range 3 {
			if got := claim(p).Pod().ID; got == doubted {
				t.Errorf("%s is given a request while another has room", got)
			}
		}
		if got := claim(p); got.Pod().ID != doubted {
			t.Error("the other is full")
		} else {
			got.Done(epoch, core.Outcome{End: core.EndServed})
		}
		end(failed)
		end(failed)
		if got := claim(p).Pod().ID; got != doubted {
			t.Errorf("%s after it was %s", got, what)
		}
	}
}

func TestClientsDoNotEject(t *testing.T) {
	c := newClinic(t, "a=llama:8 b=llama:8 c=llama:8")
	for _, end := range []core.End{core.EndClientGone, core.EndNotStarted} {
		c.ends["b"] = end
		c.serve(100)
	}
	if got := c.states(core.PodReady); got != "a b c" {
		t.Errorf("ready are %q", got)
	}
}

// TestAtMostHalfAreEjected: all pods fail all requests, and yet half of them stay.
func TestAtMostHalfAreEjected(t *testing.T) {
	for n := 1; n <= 6; n++ {
		text := ""
		for i := range n {
			text += fmt.Sprintf("%c=llama:8 ", 'a'+i)
		}
		c := newClinic(t, text)
		for i := range n {
			c.ends[core.PodID(rune('a'+i))] = core.EndPodError
		}
		for range 40 {
			c.serve(10)
			if out := len(strings.Fields(c.states(core.PodEjected))); out > n/2 {
				t.Fatalf("%d of %d are ejected", out, n)
			}
		}
		if out := len(strings.Fields(c.states(core.PodEjected))); out != n/2 {
			t.Errorf("%d of %d are ejected, want half", out, n)
		}
	}
}

// TestReadmissionWhenOtherPodsFail checks that ejected pods are readmitted, oldest first, when others
// fail their probes.
func TestReadmissionWhenOtherPodsFail(t *testing.T) {
	for name, leave := range map[string]func(*clinic){
		"probes": func(c *clinic) {
			c.SetChecks(c.now, "c", "llama", checksFor[core.PodGone])
			c.SetChecks(c.now, "d", "llama", checksFor[core.PodDraining])
		},
		"discovery": func(c *clinic) { c.SetPods(c.now, pods("a=llama:8 b=llama:8")) },
		"shutdown":  func(c *clinic) { c.SetPods(c.now, pods("a=llama:8 b=llama:8 c!=llama:8 d!=llama:8")) },
	} {
		c := newClinic(t, "a=llama:8 b=llama:8 c=llama:8 d=llama:8")
		c.ends["b"] = core.EndPodError
		c.serve(40)
		c.ends["a"] = core.EndPodError
		c.serve(40)
		if got := c.states(core.PodEjected); got != "a b" {
			t.Fatalf("ejected are %q", got)
		}
		leave(c)
		if got := c.states(core.PodWarming); got != "b" {
			t.Errorf("%s: warming are %q, want b", name, got)
		}
	}
}

// TestTrialOfOneSlot checks that a readmitted pod gets one request at a time.
func TestTrialOfOneSlot(t *testing.T) {
	c := newClinic(t, "a=llama:8 b=llama:8 c=llama:8 d=llama:8")
	c.ends["b"] = core.EndPodError
	c.serve(40)
	c.now = c.now.Add(5 * time.Second)
	count := map[core.PodID]int{}
	for {
		l, refusal := c.Claim(c.now, core.Query{Request: core.Request{Model: "llama"}})
		if refusal != pool.Claimed {
			break
		}
		count[l.Pod().ID]++
	}
	if count["b"] != 1 || count["a"] != 8 {
		t.Errorf("%v, want one on b", count)
	}
}

// TestTrialUsesRetryableRequests checks that only retryable requests test a
// readmitted pod.
func TestTrialUsesRetryableRequests(t *testing.T) {
	c := newClinic(t, "a=llama:8 b=llama:8 c=llama:8 d=llama:8")
	c.ends["b"] = core.EndPodError
	c.serve(40)
	c.now = c.now.Add(5 * time.Second)
	for _, x := range []struct {
		req  core.Query
		want bool
	}{
		{core.Query{Request: core.Request{Model: "llama"}}, false},
		{core.Query{Request: core.Request{Model: "llama", Replayable: true}, Tried: []core.PodID{"a"}}, false},
		{core.Query{Request: core.Request{Model: "llama", Replayable: true}}, true},
		{core.Query{Request: core.Request{Model: "llama", Replayable: true}}, false},
	} {
		l, refusal := c.Claim(c.now, x.req)
		if refusal != pool.Claimed || (l.Pod().ID == "b") != x.want {
			t.Errorf("%+v: %v, given b: %v", x.req, refusal, l.Pod().ID == "b")
		}
	}
}

// TestSlowStartContinuesAfterDisconnect checks that slow start continues after a
// client disconnects before the first byte.
func TestSlowStartContinuesAfterDisconnect(t *testing.T) {
	p := ready("a=llama:8")
	p.SetChecks(epoch, "a", "llama", checksFor[core.PodGone])
	p.SetChecks(epoch, "a", "llama", checksFor[core.PodWarming])
	l, _ := p.Claim(epoch, core.Query{Request: core.Request{Model: "llama", Streams: true}})
	if got := room(p, at(5*time.Second)); got != 0 {
		t.Fatalf("while its first byte is waited for there is room for %d more", got)
	}
	l.Done(at(5*time.Second), core.Outcome{End: core.EndClientGone})
	if got := room(p, at(10*time.Second)); got != 4 {
		t.Errorf("five seconds later it has room for %d, want 4", got)
	}
}
