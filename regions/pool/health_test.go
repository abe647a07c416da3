package pool_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// region drives a pool of llama pods in virtual time, and answers its canaries.
type region struct {
	t    *testing.T
	pool *pool.Pool
	now  time.Time
	// canary returns the result of a canary on a pod. A timeout takes pool.CanaryTimeout.
	canary   func(core.PodID) core.ObservationKind
	canaries int
	hanging  []hangingCanary
}

type hangingCanary struct {
	pool.Canary
	until time.Time
}

func newRegion(t *testing.T, pods string) *region {
	t.Helper()
	r := &region{t: t, pool: ready(pods), now: epoch}
	r.canariesGet(core.SawReady)
	return r
}

func (r *region) canariesGet(observed core.ObservationKind) {
	r.canary = func(core.PodID) core.ObservationKind { return observed }
}

func (r *region) wait(d time.Duration) {
	for end := r.now.Add(d); r.now.Before(end); {
		r.now = r.now.Add(pool.CanariesEvery)
		for len(r.hanging) > 0 && !r.now.Before(r.hanging[0].until) {
			r.pool.CanaryDone(r.now, r.hanging[0].Canary, core.SawTimeout)
			r.hanging = r.hanging[1:]
		}
		for _, c := range r.pool.Canaries(r.now) {
			r.canaries++
			if observed := r.canary(c.Pod.ID); observed == core.SawTimeout {
				r.hanging = append(r.hanging, hangingCanary{c, r.now.Add(pool.CanaryTimeout)})
			} else {
				r.pool.CanaryDone(r.now, c, observed)
			}
		}
	}
}

func (r *region) start(req core.Query) *pool.Lease {
	r.t.Helper()
	req.Model = "llama"
	l, refusal := r.pool.Claim(r.now, req)
	if refusal != pool.Claimed {
		r.t.Fatalf("claim: %v", refusal)
	}
	return l
}

// serve runs a stream whose first token takes ttft, without advancing the clock.
func (r *region) serve(bytes int, ttft time.Duration) *pool.Lease {
	l := r.start(core.Query{Request: core.Request{Streams: true, PromptBytes: bytes}})
	l.RecordFirstToken(r.now, ttft, bytes)
	l.Done(r.now, core.Outcome{End: core.EndServed, TTFT: ttft, Took: time.Second, Parts: true})
	return l
}

// request runs one request of a client with the given result.
func (r *region) request(client string, result pool.Evidence) {
	var l *pool.Lease
	if result == pool.Served {
		l = r.serve(1000, 100*time.Millisecond)
	} else {
		l = r.start(core.Query{})
		l.Done(r.now, core.Outcome{End: core.EndFailed})
	}
	l.RecordResult(r.now, &core.Request{Key: client}, result)
}

func (r *region) status() core.ModelStatus { return r.pool.Models(r.now, nil)[0] }

// failsWithin repeats round four times a second, and reports whether the model is found failing in time.
func (r *region) failsWithin(limit time.Duration, round func(i int)) bool {
	for i := range int(limit / pool.CanariesEvery) {
		round(i)
		r.wait(pool.CanariesEvery)
		if r.status().Failing == core.Whole {
			return true
		}
	}
	return false
}

func TestFailing(t *testing.T) {
	many := func(i int) string { return fmt.Sprint("client-", i) }
	flood := func(r *region, client string, result pool.Evidence) {
		for range 50 {
			r.request(client, result)
		}
	}
	for _, c := range []struct {
		name   string
		canary core.ObservationKind
		round  func(r *region, i int)
		want   bool
	}{
		{"many clients are served elsewhere", core.SawReady, func(r *region, i int) { r.request(many(i), pool.FailedHere) }, true},
		{"one client is served elsewhere, and canaries fail", core.SawNotReady, func(r *region, _ int) { r.request("a", pool.FailedHere) }, true},
		{"the only client is served elsewhere, and canaries cannot tell", 0, func(r *region, _ int) { r.request("a", pool.FailedHere) }, true},
		{"the only client's streams are cut", core.SawReady, func(r *region, _ int) {
			r.request("a", pool.Served)
			r.request("a", pool.Interrupted)
		}, true},
		{"errors cannot be retried, and canaries fail", core.SawNotReady, func(r *region, _ int) { r.request("a", pool.Erred) }, true},
		{"the only client floods invalid requests", core.SawReady, func(r *region, _ int) { flood(r, "a", pool.Erred) }, false},
		{"every client sends invalid requests", core.SawReady, func(r *region, i int) { r.request(many(i), pool.Erred) }, false},
		{"invalid requests to a model that rejects canaries too", core.SawNotReady, func(r *region, _ int) {
			r.request("b", pool.Served)
			flood(r, "a", pool.Erred)
		}, false},
		{"a lying peer serves the only client's invalid requests", core.SawReady, func(r *region, _ int) { flood(r, "a", pool.FailedHere) }, false},
		{"a lying peer serves one client's invalid requests, and canaries cannot tell", 0, func(r *region, _ int) {
			r.request("b", pool.Served)
			flood(r, "a", pool.FailedHere)
		}, false},
		{"one client has its own streams cut", core.SawReady, func(r *region, _ int) {
			r.request("b", pool.Served)
			flood(r, "a", pool.Interrupted)
		}, false},
		{"two clients have their own streams cut", core.SawReady, func(r *region, _ int) {
			r.request("c", pool.Served)
			flood(r, "a", pool.Interrupted)
			flood(r, "b", pool.FailedHere)
		}, false},
		{"both clients' streams are cut", core.SawReady, func(r *region, _ int) {
			r.request("a", pool.Interrupted)
			r.request("b", pool.Interrupted)
		}, true},
		{"every pod fails a third of the requests, which others serve", core.SawReady, func(r *region, i int) {
			for k := range 2 {
				r.request(many(3*i+k), pool.Served)
			}
			r.request(many(3*i+2), pool.FailedOnPod)
		}, true},
		{"one pod fails requests that the other serves", core.SawReady, func(r *region, i int) {
			l := r.start(core.Query{Pods: []core.PodID{"a"}})
			l.Done(r.now, core.Outcome{End: core.EndFailed})
			l.RecordResult(r.now, &core.Request{Key: many(i)}, pool.FailedOnPod)
		}, false},
		{"one request in ten is served elsewhere", core.SawReady, func(r *region, i int) {
			for k := range 9 {
				r.request(many(10*i+k), pool.Served)
			}
			r.request(many(10*i+9), pool.FailedHere)
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRegion(t, "a=llama:8 b=llama:8")
			r.canariesGet(c.canary)
			limit := time.Minute
			if c.want {
				limit = 3 * time.Second
			}
			if got := r.failsWithin(limit, func(i int) { c.round(r, i) }); got != c.want {
				t.Errorf("failing within %s: %v, want %v", limit, got, c.want)
			}
			if most := 2 * int(limit/time.Second); !c.want && r.canaries > most {
				t.Errorf("clients caused %d canaries in %s, want at most %d", r.canaries, limit, most)
			}
		})
	}
}

func TestCrashIsNotFailing(t *testing.T) {
	r := newRegion(t, "a=llama:64")
	for range 3 {
		var running []*pool.Lease
		for range 40 {
			running = append(running, r.start(core.Query{}))
		}
		r.wait(time.Second)
		for i, l := range running {
			l.Done(r.now, core.Outcome{End: core.EndPodLost})
			l.RecordResult(r.now, &core.Request{Key: fmt.Sprint(i)}, pool.Interrupted)
		}
		r.pool.SetChecks(r.now, "a", "llama", checksFor[core.PodGone])
		r.wait(time.Second)
		r.pool.SetChecks(r.now, "a", "llama", checksFor[core.PodReady])
		if got := r.status().Failing; got != 0 {
			t.Fatalf("failing is %d after a crash, want 0", got)
		}
	}
}

// breakModel makes the model fail, and then lets canaries have the given result.
func (r *region) breakModel(then core.ObservationKind) {
	r.t.Helper()
	r.canariesGet(core.SawNotReady)
	if !r.failsWithin(5*time.Second, func(int) { r.request("a", pool.FailedHere) }) {
		r.t.Fatal("the model is not failing")
	}
	r.canariesGet(then)
}

// timeToRecovery waits until the model is no longer failing.
func (r *region) timeToRecovery() time.Duration {
	began := r.now
	for r.status().Failing == core.Whole && r.now.Sub(began) < time.Hour {
		r.wait(time.Second)
	}
	return r.now.Sub(began)
}

func TestRecoveryIsGradual(t *testing.T) {
	r := newRegion(t, "a=llama:8 b=llama:8")
	r.breakModel(core.SawNotReady)
	r.wait(time.Minute)
	if !r.pool.ShouldDivert(r.now, "llama") {
		t.Fatal("requests are not diverted while canaries fail")
	}
	r.canariesGet(core.SawReady)
	if took := r.timeToRecovery(); took > 7*time.Second {
		t.Errorf("recovery began %s after the repair", took)
	}
	for _, want := range [][2]int{{5, 10}, {25, 32}, {55, 65}, {100, 100}} {
		r.wait(5 * time.Second)
		local := 0
		for range 100 {
			if !r.pool.ShouldDivert(r.now, "llama") {
				local++
			}
		}
		if local < want[0] || local > want[1] {
			t.Errorf("%d of 100 requests stay, want %d to %d", local, want[0], want[1])
		}
	}
}

func TestHoldDoublesAndIsBounded(t *testing.T) {
	r := newRegion(t, "a=llama:8")
	for _, seconds := range []int{5, 10, 20, 40, 80, 120, 120} {
		want := time.Duration(seconds) * time.Second
		r.breakModel(core.SawReady)
		if got := r.timeToRecovery(); (got - want).Abs() > time.Second {
			t.Errorf("held for %s, want %s", got, want)
		}
	}
	r.wait(10 * time.Minute)
	r.breakModel(core.SawNotReady)
	if got := r.timeToRecovery(); got != 2*time.Minute {
		t.Errorf("with a canary that always fails, held for %s, want 2m", got)
	}
}
