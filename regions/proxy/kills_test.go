package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

const killsHeader = "Rhumb-Pods-Lost"

// postAs returns the response to a streamed chat that has the given attributes.
func (g *virtualRig) postAs(req core.Query, body string, fields ...string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	req.Model, req.Frontend, req.Streams = llama, core.OpenAI, true
	g.proxy.Forward(w, newRequest(g.t, http.MethodPost, chatURL, strings.NewReader(body), fields...), &req)
	return w
}

func TestKillElsewhereLeavesOnePodToLose(t *testing.T) {
	for _, claimed := range []string{"1", "2", "junk"} {
		virtualtime.Test(t, func(t *testing.T) {
			g, killed := crashingRig(t, dropConnection)
			w, _ := g.stream(streamChat, killsHeader, claimed)
			if killed.Load() != 1 || w.Header().Get(killsHeader) != "2" || w.Header().Get("X-Should-Retry") != "false" {
				t.Errorf("%s: killed %d pods, want 1; got %d %v", claimed, killed.Load(), w.Code, w.Header())
			}
			healthy := newVirtualRig(t, 1, healthyChat(t))
			if w, _ := healthy.stream(streamChat, killsHeader, claimed); !isWholeChat(w.Body.String()) || w.Header()[killsHeader] != nil {
				t.Errorf("%s: from a healthy pod, got %d %v %s", claimed, w.Code, w.Header(), w.Body)
			}
		})
	}
}

func TestClientsRetriesKillTwoPodsInAll(t *testing.T) {
	for name, c := range map[string]struct {
		key, body string
		after     time.Duration
		stopped   bool
	}{
		"same request": {"one", streamChat, time.Second, true},
		"other key":    {"other", streamChat, time.Second, false},
		"other body":   {"one", streamChat + " ", time.Second, false},
		"same size":    {"one", strings.Replace(streamChat, "user", "tool", 1), time.Second, false},
		"much later":   {"one", streamChat, time.Hour, false},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			g, killed := crashingRig(t, dropConnection)
			if w := g.postAs(core.Query{Request: core.Request{Key: "one"}}, streamChat); w.Header().Get("X-Should-Retry") != "" {
				t.Errorf("one death stops the client: %v", w.Header())
			}
			<-time.After(c.after)
			w := g.postAs(core.Query{Request: core.Request{Key: c.key}}, c.body)
			if stopped := w.Header().Get("X-Should-Retry") == "false"; stopped != c.stopped || killed.Load() != 2 {
				t.Errorf("%s: killed %d pods, and got %d %v", name, killed.Load(), w.Code, w.Header())
			}
		})
	}
}

// TestPodsThatDieTogetherCostNoRequest has the second pod accept a connection although it is dying, as when its machine
// goes down.
func TestPodsThatDieTogetherCostNoRequest(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var reached []core.PodID
		g := newVirtualRig(t, 4, func(w http.ResponseWriter, r *http.Request) {
			if reached = append(reached, podOf(r)); podOf(r) != "d" {
				<-time.After(2 * time.Second)
				dropConnection(w, r)
			}
			healthyChat(t)(w, r)
		})
		time.AfterFunc(time.Second, func() { g.admit("b"); g.admit("c") })
		time.AfterFunc(3*time.Second, func() { g.admit("d") })
		g.check = func(pod core.PodID) {
			if pod != "d" {
				g.pool.SetChecks(time.Now(), pod, llama, verdict.Checks{Finding: verdict.NotReady})
			}
		}
		if w, _ := g.stream(streamChat); !isWholeChat(w.Body.String()) || fmt.Sprint(reached) != "[a d]" {
			t.Errorf("reached %v, and got %d %s", reached, w.Code, w.Body)
		}
	})
}

// crashingRegions are three regions of one pod each, behind a client's proxy. Every pod dies of its first request.
func crashingRegions(t *testing.T, death http.HandlerFunc) (relay func() *httptest.ResponseRecorder, killed func() int32) {
	var counts []*atomic.Int32
	var gateways sync.Map
	fleet := &trial{failed: map[core.RegionID]time.Time{}}
	for _, id := range fleet.Regions() {
		g, count := crashingRig(t, death)
		for _, pod := range []core.PodID{"b", "c", "d"} {
			g.pool.SetChecks(time.Now(), pod, llama, verdict.Checks{Finding: verdict.NotReady})
		}
		gateways.Store(regionHost+string(id)+":1", g)
		counts = append(counts, count)
	}
	client := newVirtualRig(t, 1, func(w http.ResponseWriter, r *http.Request) {
		g, ok := gateways.Load(r.Host)
		if !ok {
			http.Error(w, "only HTTP/1.1", http.StatusHTTPVersionNotSupported)
			return
		}
		g.(*virtualRig).proxy.Forward(w, r, &core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Replayable: true, Streams: true}})
	})
	relay = func() *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		req := core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Replayable: true, Streams: true}}
		client.proxy.Relay(w, newRequest(t, http.MethodPost, chatURL, strings.NewReader(streamChat)), &req, fleet)
		return w
	}
	return relay, func() (sum int32) {
		for _, count := range counts {
			sum += count.Load()
		}
		return sum
	}
}

func TestRequestKillsTwoPodsAcrossRegions(t *testing.T) {
	afterText := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, `data: {"id":"id1","choices":[{"delta":{"content":"so"},"finish_reason":null}]}`+"\n\n")
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
	for name, death := range map[string]http.HandlerFunc{
		"drop":       dropConnection,
		"status":     failWith(http.StatusInternalServerError, "{}"),
		"after text": afterText,
	} {
		virtualtime.Test(t, func(t *testing.T) {
			relay, killed := crashingRegions(t, death)
			w := relay()
			told := w.Header().Get("X-Should-Retry") == "false" || strings.Contains(w.Body.String(), "do not send it again")
			if killed() != 2 || !told {
				t.Errorf("%s: killed %d pods, and got %d %v %s", name, killed(), w.Code, w.Header(), w.Body)
			}
		})
	}
}

// A region reads a peer's count only from a response that has a reason.
func TestCountOfZeroComesWithAReason(t *testing.T) {
	for name, c := range map[string]struct {
		pod   http.HandlerFunc
		count string
	}{
		"dropped": {dropConnection, "0"},
		"dropped after the headers": {func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			w.Header().Set("Content-Type", "text/event-stream")
			_ = http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		}, "0"},
		"the pod's own error": {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) }, ""},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			h := newVirtualRig(t, 1, c.pod).postAs(core.Query{Request: core.Request{From: "there"}}, streamChat).Header()
			if hasReason := h.Get(proxy.ReasonHeader) != ""; h.Get(killsHeader) != c.count || hasReason != (c.count != "") {
				t.Errorf("%s: got %v", name, h)
			}
		})
	}
}
