package proxy_test

import (
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/place/placetest"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// fullPeers is a spiller without room, which shows each request to a function.
type fullPeers struct {
	placetest.NoTargets
	see func(core.Query)
}

func (fullPeers) HasTarget(time.Time, core.Query) bool { return true }
func (p fullPeers) Spill(_ time.Time, req core.Query, _ bool) (place.SpillLease, bool) {
	p.see(req)
	return nil, false
}

// fill takes all slots of a pod.
func (g *virtualRig) fill(pod core.PodID) (leases []*pool.Lease) {
	for {
		lease, _ := g.pool.Claim(time.Now(), core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI}, Pods: []core.PodID{pod}})
		if lease == nil {
			return leases
		}
		leases = append(leases, lease)
	}
}

func TestCopyKeepsItsGeography(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var bound, unbound atomic.Int32
		g := newTunedSilentRig(t, []silence{{midStream, 10 * time.Second, false}}, func(o *options) {
			o.Spill = fullPeers{see: func(req core.Query) {
				if req.Residency == "eu" && slices.Contains(req.AllowedRegions, "paris") {
					bound.Add(1)
				} else {
					unbound.Add(1)
				}
			}}
		})
		g.change = func(req *core.Query) { req.Residency, req.AllowedRegions = "eu", []core.RegionID{"here", "paris"} }
		g.run(streamChat)
		if bound.Load() == 0 || unbound.Load() > 0 {
			t.Errorf("asked for a region %d times with the restrictions, and %d times without", bound.Load(), unbound.Load())
		}
	})
}

func TestCopyDoesNotContinueOnOtherWeights(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := newSilentRig(t, silence{midStream, time.Minute, false}, silence{})
		other := loaded
		other.ConfigHash++
		time.AfterFunc(time.Second, func() { g.pool.SetFacts(time.Now(), "b", llama, core.Facts{Fingerprint: other}) })
		if text, _, _ := g.run(streamChat); !isWholeChat(text) || g.starts != "a" {
			t.Errorf("started on the pods %q, and got %s", g.starts, text)
		}
	})
}

func TestCopyDoesNotWinWithAnError(t *testing.T) {
	for _, status := range []int{http.StatusBadRequest, http.StatusInternalServerError} {
		virtualtime.Test(t, func(t *testing.T) {
			var copies atomic.Int32
			g := &silentRig{virtualRig: newVirtualRig(t, 2, func(w http.ResponseWriter, r *http.Request) {
				if podOf(r) == "a" {
					w = &pausingWriter{w, silence{0, forever, false}, r}
				} else if copies.Add(1) == 1 {
					failWith(status, "{}")(w, r)
					return
				}
				healthyChat(t)(w, r)
			})}
			time.AfterFunc(time.Millisecond, func() { g.admit("b") })
			g.failProbes("a")
			if text, took, _ := g.run(streamChat); !isWholeChat(text) || took > rescueWithin {
				t.Errorf("%d: after %s and %d copies, got %s", status, took, copies.Load(), text)
			}
		})
	}
}

func TestCopyQueuesInThePlaceOfItsArrival(t *testing.T) {
	const s = time.Second
	const late = 5*s + pool.CanariesEvery/2 // between two reviews, at which a copy may join the queue again
	for name, c := range map[string]struct {
		rival       core.Class
		from        core.RegionID
		freed, want time.Duration
	}{
		"before later requests":       {0, "", late, 6 * s},
		"also if it has spilled in":   {0, "there", late, 6 * s},
		"behind a higher priority":    {1, "", late, 7 * s},
		"even if a slot is just free": {1, "", s - time.Millisecond, 3 * s},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			g := newTunedSilentRig(t, []silence{{0, forever, false}, {0, s, false}}, func(o *options) {
				o.Admit.Poll, o.OnFree = time.Hour, func(core.ModelName) {} // so the copy finds the slot before the queue does
			})
			g.change = func(req *core.Query) { req.From = c.from }
			time.AfterFunc(9*s/10, func() { g.pauseProbes("a") })
			var rival sync.WaitGroup
			rival.Go(func() {
				<-time.After(s / 2)
				lease := g.fill("b")[0]
				time.AfterFunc(c.freed-s/2, func() {
					lease.Progress().Mark()
					lease.Done(time.Now(), core.Outcome{End: core.EndClientGone})
				})
				g.postAs(core.Query{Request: core.Request{Class: c.rival}, Pods: []core.PodID{"b"}}, streamChat)
			})
			if text, took, _ := g.run(streamChat); !isWholeChat(text) || took < c.want || took >= c.want+s {
				t.Errorf("%s: after %s, want %s, got %s", name, took, c.want, text)
			}
			g.local.Queue.Free(llama)
			rival.Wait()
		})
	}
}

func TestPanicEndsOnlyTheCopy(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var panicked atomic.Bool
		g := newTunedSilentRig(t, []silence{{0, forever, false}, {}}, func(o *options) {
			o.Observe = func(seen core.Observation) {
				if seen.Pod == "b" && !panicked.Swap(true) {
					panic("a bug")
				}
			}
		})
		g.failProbes("a")
		text, took, _ := g.run(streamChat)
		synctest.Wait()
		if held := g.pool.Pods()[1].InFlight; !panicked.Load() || !isWholeChat(text) || took > rescueWithin || held != 0 {
			t.Errorf("after %s, with %d slots still held, got %s", took, held, text)
		}
	})
}

func TestRetryThatQueuesAfterALossNeedsItsBudget(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := newVirtualRig(t, 2, func(w http.ResponseWriter, r *http.Request) {
			if podOf(r) == "a" {
				<-time.After(time.Second)
				dropConnection(w, r)
			}
			healthyChat(t)(w, r)
		})
		g.check = func(core.PodID) {
			g.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.NotReady})
		}
		g.admit("b")
		lease := g.fill("b")[0]
		var clients sync.WaitGroup
		for range 8 {
			clients.Go(func() { g.stream(streamChat) })
		}
		<-time.After(2 * time.Second)
		if queued := g.local.Queue.WaitingFor(llama); queued != 3 {
			t.Errorf("%d of 8 retries queue, want the budget's 3", queued)
		}
		lease.Done(time.Now(), core.Outcome{End: core.EndClientGone})
		clients.Wait()
	})
}
