package proxy_test

import (
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/regions/internal/engine"
)

func TestStreamLeavesAStalledWorker(t *testing.T) {
	const thaws = time.Minute
	for name, c := range map[string]struct {
		engine     string
		othersWork bool
		takes      time.Duration
	}{
		"behind a router":           {engine.VLLMRouter, true, 7 * time.Second},
		"a router may just be slow": {engine.VLLMRouter, false, thaws},
		"an engine has one queue":   {engine.VLLM, true, thaws},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newVirtualRig(t, 2, firstThen(1, func(w http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body)
					select {
					case <-time.After(thaws):
						_, _ = io.WriteString(w, "late")
					case <-r.Context().Done():
					}
				}, func(w http.ResponseWriter, r *http.Request) {
					<-time.After(time.Millisecond)
					healthyChat(t)(w, r)
				}))
				g.engine = c.engine
				g.admit("b")
				var ended atomic.Bool
				var others sync.WaitGroup
				others.Go(func() {
					for !ended.Load() {
						if <-time.After(time.Second / 2); c.othersWork {
							g.stream(streamChat)
						}
						g.proxy.MoveStalled()
					}
				})
				w, took := g.stream(streamChat)
				ended.Store(true)
				others.Wait()
				if w.Code != http.StatusOK || took < c.takes || took > c.takes+time.Second {
					t.Errorf("got %d after %s, want 200 after %s: %s", w.Code, took, c.takes, w.Body)
				}
			})
		})
	}
}

func TestRequestsOfALostWorkerAreRetriedBeyondTheBudget(t *testing.T) {
	const requests = 6
	for name, want := range map[string]int32{engine.Dynamo: requests, engine.VLLM: 3} {
		synctest.Test(t, func(t *testing.T) {
			g := newVirtualRig(t, 2, func(w http.ResponseWriter, r *http.Request) {
				if podOf(r) != "a" {
					healthyChat(t)(w, r)
					return
				}
				_, _ = io.Copy(io.Discard, r.Body)
				<-time.After(5 * time.Second)
				http.Error(w, `{"message":"Request deadline exceeded"}`, http.StatusGatewayTimeout)
			})
			g.engine = name
			time.AfterFunc(time.Second, func() { g.admit("b") })
			var served atomic.Int32
			var clients sync.WaitGroup
			for range requests {
				clients.Go(func() {
					if w, _ := g.stream(streamChat); w.Code == http.StatusOK {
						served.Add(1)
					}
				})
			}
			if clients.Wait(); served.Load() != want {
				t.Errorf("%s: %d of %d requests were served, want %d", name, served.Load(), requests, want)
			}
		})
	}
}
