package proxy_test

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// podOf returns the pod of a virtualRig that r was sent to.
func podOf(r *http.Request) core.PodID { return core.PodID(r.Host[len(r.Host)-1] - '1' + 'a') }

// crashingRig has four pods. Each dies of its first request, in the next of the given ways. Only a check reveals that.
func crashingRig(t *testing.T, deaths ...http.HandlerFunc) (g *virtualRig, killed *atomic.Int32) {
	var dead sync.Map
	killed = new(atomic.Int32)
	g = newVirtualRig(t, 4, func(w http.ResponseWriter, r *http.Request) {
		dead.Store(podOf(r), true)
		deaths[min(int(killed.Add(1)), len(deaths))-1](w, r)
	})
	g.check = func(pod core.PodID) {
		if _, is := dead.Load(pod); is {
			g.pool.SetChecks(time.Now(), pod, llama, verdict.Checks{Finding: verdict.NotReady})
		}
	}
	g.admit("b")
	g.admit("c")
	g.admit("d")
	return g, killed
}

func dropConnection(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	panic(http.ErrAbortHandler)
}

func TestRequestThatCrashesEnginesReachesTwoPods(t *testing.T) {
	event := recorded(t, "python-chat-stream-engine-death")
	event.body = event.body[strings.LastIndex(event.body[:strings.Index(event.body, `"error"`)], "data: "):]
	deaths := map[string]http.HandlerFunc{
		"status": recorded(t, "python-chat-unstreamed-engine-death").serve,
		"event":  event.serve,
		"drop":   dropConnection,
	}
	for first := range deaths {
		for second := range deaths {
			t.Run(first+" then "+second, func(t *testing.T) {
				virtualtime.Test(t, func(t *testing.T) {
					g, killed := crashingRig(t, deaths[first], deaths[second])
					if w, _ := g.stream(streamChat); killed.Load() != 2 || w.Code < http.StatusInternalServerError {
						t.Errorf("killed %d pods, want 2; got %d %s", killed.Load(), w.Code, w.Body)
					}
				})
			})
		}
	}
}

func TestOnlyALivePodIsSaidToRejectAPrompt(t *testing.T) {
	for _, dies := range []bool{false, true} {
		virtualtime.Test(t, func(t *testing.T) {
			g, _ := crashingRig(t, dropConnection)
			if !dies {
				g.check = nil
			}
			w, _ := g.stream(streamChat)
			if w.Code != http.StatusBadGateway || strings.Contains(w.Body.String(), "prompt") == dies {
				t.Errorf("the pods die: %t; got %d %s", dies, w.Code, w.Body)
			}
		})
	}
}

func TestOnlyADrainingPodLosesItsIdleConnections(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		g := newVirtualRig(t, 2, healthyChat(t))
		g.admit("b")
		for _, draining := range []int{0, 1} {
			g.stream(streamChat)
			g.stream(streamChat)
			synctest.Wait()
			before := g.dials.Load()
			g.proxy.CloseIdleTo(g.pods[draining])
			g.stream(streamChat)
			g.stream(streamChat)
			if n := g.dials.Load() - before; n != 1 {
				t.Errorf("%d new connections to two pods, want 1", n)
			}
		}
	})
}
