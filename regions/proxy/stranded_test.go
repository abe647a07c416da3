package proxy_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

const (
	shortJob     = 2 * time.Second
	rescueWithin = 45 * time.Second
)

// jobRig has pods without metrics, which run unstreamed requests for the time in their header, unless they hang.
type jobRig struct {
	*virtualRig
	hung   sync.Map     // of pod IDs
	work   atomic.Int64 // nanoseconds that all pods have spent
	busy   sync.Map     // of IDs of pods that leave canaries unanswered
	unique bool         // requests are not replayable
}

// newJobRig returns a rig that has served some short jobs. Only pod a is in rotation.
func newJobRig(t *testing.T, pods int) *jobRig {
	g := new(jobRig)
	g.virtualRig = newVirtualRig(t, pods, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		takes, _ := time.ParseDuration(r.Header.Get("Test-Takes"))
		if _, hangs := g.hung.Load(podOf(r)); hangs {
			takes = forever
		}
		began := time.Now()
		select {
		case <-time.After(takes):
		case <-r.Context().Done():
		}
		g.work.Add(int64(time.Since(began)))
		_, _ = io.WriteString(w, "{}")
	})
	go func() {
		for {
			select {
			case <-t.Context().Done():
				return
			case <-time.After(pool.CanariesEvery):
				g.supervise()
			}
		}
	}()
	for range 3 {
		g.job(shortJob)
	}
	return g
}

func (g *jobRig) supervise() {
	for _, c := range g.pool.Canaries(time.Now()) {
		_, hangs := g.hung.Load(c.Pod.ID)
		_, blocks := g.busy.Load(c.Pod.ID)
		isBusy := blocks && g.pool.Pods()[c.Pod.ID[0]-'a'].InFlight > 0
		observed := core.SawReady
		if hangs || isBusy {
			observed = core.SawTimeout
		}
		g.pool.CanaryDone(time.Now(), c, observed)
	}
	g.proxy.MoveStalled()
}

// job returns how long a request took, or forever if it failed.
func (g *jobRig) job(takes time.Duration) time.Duration {
	w, began := httptest.NewRecorder(), time.Now()
	r := newRequest(g.t, http.MethodPost, chatURL, strings.NewReader(`{"messages":[]}`), "Test-Takes", takes.String())
	g.proxy.Forward(w, r, &core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Replayable: !g.unique}})
	if w.Code != http.StatusOK {
		return forever
	}
	return time.Since(began)
}

func TestShortRequestsLeaveAHungPod(t *testing.T) {
	for name, c := range map[string]struct {
		workers   int // that keep the working pod busy
		copyHangs bool
	}{
		"beside an idle pod":   {},
		"beside a long queue":  {workers: 80},
		"the first copy hangs": {copyHangs: true},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				g := newJobRig(t, 3)
				g.hung.Store(core.PodID("a"), true)
				var clients sync.WaitGroup
				for range 8 {
					clients.Go(func() {
						if took := g.job(shortJob); took < 20*time.Second || took > rescueWithin {
							t.Errorf("answered after %s", took)
						}
					})
				}
				<-time.After(time.Second)
				g.admit("b")
				if c.copyHangs {
					g.hung.Store(core.PodID("b"), true)
					time.AfterFunc(30*time.Second, func() { g.admit("c") })
				}
				for i := range c.workers {
					clients.Go(func() {
						for range 4 {
							// If jobs ended in the same instant, the scheduler would decide who gets their slots.
							g.job(shortJob + time.Duration(i+1)*time.Microsecond)
						}
					})
				}
				clients.Wait()
				<-time.After(5 * time.Second)
				if pod := g.pool.Pods()[0]; !strings.Contains(pod.Why, "hung") {
					t.Errorf("the pod is not named as hung: %+v", pod)
				}
			})
		})
	}
}

func TestRequestThatIsNotReplayableIsNeverCopied(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := newJobRig(t, 2)
		g.unique = true
		g.hung.Store(core.PodID("a"), true)
		time.AfterFunc(time.Second, func() { g.admit("b") })
		if took := g.job(shortJob); took != forever {
			t.Errorf("another pod answered it after %s", took)
		}
	})
}

func TestRequestStaysInsideAPodThatWorksForOthers(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := newJobRig(t, 2)
		g.admit("b")
		g.work.Store(0)
		g.job(5 * time.Minute)
		synctest.Wait()
		if work := time.Duration(g.work.Load()); work != 5*time.Minute {
			t.Errorf("the pods worked for %s", work)
		}
	})
}

// The long jobs look just like a hang: they have the size of the short ones, and block their pods' canaries.
func TestHealthySlowPodsDoLittleMoreWork(t *testing.T) {
	for _, workers := range []int{1, 3} {
		t.Run(strconv.Itoa(workers), func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				g := newJobRig(t, 4)
				for _, pod := range g.pods {
					g.admit(pod.ID)
					g.busy.Store(pod.ID, true)
				}
				g.work.Store(0)
				round := append(slices.Repeat([]time.Duration{shortJob}, 20), 55*time.Second)
				var needed atomic.Int64
				var clients sync.WaitGroup
				for range workers {
					clients.Go(func() {
						for _, takes := range slices.Repeat(round, 45/workers) {
							needed.Add(int64(takes))
							if g.job(takes) == forever {
								t.Error("a request was lost")
							}
						}
					})
				}
				clients.Wait()
				synctest.Wait()
				if ratio := float64(g.work.Load()) / float64(needed.Load()); ratio > 1.05 {
					t.Errorf("the pods did %.3f times the work", ratio)
				}
			})
		})
	}
}

func TestLateDeaths(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		first, second     time.Duration
		returns, isKiller bool
	}{
		"a killer":                  {s, 2 * s, false, true},
		"a slow killer":             {20 * s, 22 * s, false, true},
		"pods are replaced":         {5 * s, 11 * s, false, false},
		"pods restart at intervals": {20 * s, 20 * s, true, false},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			var g *virtualRig
			var victim core.PodID
			g, _ = crashingRig(t, func(w http.ResponseWriter, r *http.Request) {
				victim = podOf(r)
				<-time.After(c.first)
				dropConnection(w, r)
			}, func(w http.ResponseWriter, r *http.Request) {
				<-time.After(c.second)
				if c.returns {
					g.admit(victim)
				}
				dropConnection(w, r)
			})
			w, _ := g.stream(streamChat)
			if stopped := w.Header().Get("X-Should-Retry") == "false"; stopped != c.isKiller {
				t.Errorf("%s: got %d %v", name, w.Code, w.Header())
			}
		})
	}
}
