package proxy_test

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/memnet"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/placement"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// virtualRig is a proxy in front of vLLM pods a, b, c …, for use in virtual time. Only a is ready at first.
type virtualRig struct {
	local  *placement.Region
	t      *testing.T
	pool   *pool.Pool
	proxy  *proxy.Proxy
	pods   []core.Pod
	dials  atomic.Int32
	engine string           // of the pods; empty for vLLM
	check  func(core.PodID) // stands for a round of health checks; may be nil
}

func newVirtualRig(t *testing.T, pods int, pod http.HandlerFunc, tune ...func(*options)) *virtualRig {
	l := memnet.Listen(&net.TCPAddr{})
	server := &http.Server{Handler: pod}
	go func() { _ = server.Serve(l) }()
	g := &virtualRig{t: t}
	for i := range pods {
		g.pods = append(g.pods, core.Pod{
			ID: core.PodID(rune('a' + i)), OpenAI: netip.MustParseAddrPort(fmt.Sprint("192.0.2.1:", i+1)), Models: []core.PodModel{{Name: llama, Slots: 8}},
		})
	}
	o := defaultOptions()
	o.Engine = func(core.PodID) string { return cmp.Or(g.engine, engine.VLLM) }
	o.Check = func(_ context.Context, pod core.PodID) {
		if g.check != nil {
			g.check(pod)
		}
	}
	o.Dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
		g.dials.Add(1)
		return l.Dial(ctx, &net.TCPAddr{})
	}
	for _, change := range tune {
		change(&o)
	}
	g.local, g.proxy = o.start(pool.DefaultOptions())
	g.pool = g.local.Pool
	g.pool.SetPods(time.Now(), g.pods)
	g.admit("a")
	t.Cleanup(func() {
		g.proxy.CloseIdle()
		_ = server.Close()
	})
	return g
}

func (g *virtualRig) admit(pod core.PodID) {
	g.pool.SetChecks(time.Now(), pod, llama, verdict.Checks{Finding: verdict.Passing})
	g.pool.SetFacts(time.Now(), pod, llama, core.Facts{Fingerprint: loaded})
}

// stream returns the response to a streamed chat, and how long it took.
func (g *virtualRig) stream(body string, fields ...string) (*httptest.ResponseRecorder, time.Duration) {
	w, began := httptest.NewRecorder(), time.Now()
	req := core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Replayable: true, Streams: true}}
	g.proxy.Forward(w, newRequest(g.t, http.MethodPost, chatURL, strings.NewReader(body), fields...), &req)
	return w, time.Since(began)
}

// pause sends a request to pod a, which pauses for ten minutes less a second. The pause begins after head, the start
// of a stream, or else before any response. The pod passes its last health check at the given time after the request.
// pause returns the response and how long it took.
func pause(t *testing.T, others int, body, head string, passed time.Duration, tune ...func(*options)) (string, time.Duration) {
	g := newVirtualRig(t, 1+others, firstThen(1, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "text/event-stream")
		if fmt.Fprint(w, head); head != "" {
			_ = http.NewResponseController(w).Flush()
		}
		select {
		case <-time.After(599 * time.Second):
			fmt.Fprint(w, `data: {"choices":[{"delta":{"content":"the same pod"},"finish_reason":"stop"}]}`+"\n\ndata: [DONE]\n\n")
		case <-r.Context().Done():
		}
	}, healthyChat(t)), tune...)
	began := time.Now()
	time.AfterFunc(2*time.Second, func() {
		for _, pod := range g.pods[1:] {
			g.admit(pod.ID)
		}
		g.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.Unanswered, Since: time.Now(), Passed: began.Add(passed)})
		g.proxy.PodOut("a", llama, true)
	})
	w, took := g.stream(body)
	return w.Body.String(), took
}

func TestStreamWithoutResumesWaitsForItsPod(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		// Probes are answered at once. The stream itself pauses its pod for 20 s after each event.
		var g *virtualRig
		var runs atomic.Int32
		healthy := healthyChat(t)
		g = newVirtualRig(t, 5, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			if bytes.Contains(body, []byte(`"max_tokens":1,`)) || bytes.Contains(body, []byte(`"max_tokens":1}`)) {
				healthy(w, r)
				return
			}
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprintf(w, `data: {"choices":[{"delta":{"content":%q}}]}`+"\n\n", string([]rune(chatText)[runs.Add(1)-1]))
			_ = http.NewResponseController(w).Flush()
			pod := podOf(r)
			<-time.After(time.Second)
			g.pool.SetChecks(time.Now(), pod, llama, verdict.Checks{Finding: verdict.Unanswered, Since: time.Now()})
			g.proxy.PodOut(pod, llama, true)
			g.admit(core.PodID(rune(pod[0] + 1)))
			select {
			case <-time.After(20 * time.Second):
				fmt.Fprint(w, `data: {"choices":[{"delta":{},"finish_reason":"stop"}]}`+"\n\ndata: [DONE]\n\n")
			case <-r.Context().Done():
			}
		})
		if w, _ := g.stream(streamChat); !strings.HasSuffix(w.Body.String(), "[DONE]\n\n") || runs.Load() != 4 {
			t.Errorf("after %d runs, want 4, got\n%s", runs.Load(), w.Body)
		}
	})
}

func TestRequestThatIsAlwaysRefusedDelaysNoOther(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		refusal, healthy := recorded(t, "python-queue-limit-200-error-event"), healthyChat(t)
		g := newVirtualRig(t, 1, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Test-Refuse") != "" {
				refusal.serve(w, r)
			} else {
				healthy(w, r)
			}
		}, func(o *options) { o.Limits.KeepAlive = 0 }) // one that is due could commit the status before a refusal
		var refused sync.WaitGroup
		refused.Go(func() {
			if w, took := g.stream(streamChat, "Test-Refuse", "1"); w.Code != http.StatusTooManyRequests || took < 30*time.Second {
				t.Errorf("after %s, got %d %s; want 429 after the queue's wait", took, w.Code, w.Body)
			}
		})
		synctest.Wait()
		if why := g.pool.Pods()[0].Why; !strings.Contains(why, "broken") {
			t.Errorf("the reason for an idle pod that refuses is %q", why)
		}
		for range 20 {
			<-time.After(1010 * time.Millisecond)
			if w, took := g.stream(streamChat); !isWholeChat(w.Body.String()) || took > 0 {
				t.Errorf("after %s, got %d %s", took, w.Code, w.Body)
			}
		}
		refused.Wait()
	})
}

func TestRequestsOnAPausedPod(t *testing.T) {
	const begun = `data: {"id":"id1","choices":[{"delta":{"content":"你好"}}]}` + "\n\n"
	huge := `{"user":"` + strings.Repeat("x", 1<<20) + `",` + streamChat[1:]
	const stays = 0
	for name, c := range map[string]struct {
		others     int
		body, head string
		passed     time.Duration
		movesAfter time.Duration
	}{
		"a stream moves":                      {1, streamChat, begun, -time.Second, 2 * time.Second},
		"a stream has nowhere to go":          {0, streamChat, begun, -time.Second, stays},
		"a stream cannot be resumed":          {1, `{"seed":1,` + streamChat[1:], begun, -time.Second, stays},
		"a request has nowhere to go":         {0, streamChat, "", time.Second, stays},
		"a request came before the last pass": {1, streamChat, "", time.Second, 2 * time.Second},
		"a request may have caused the pause": {1, streamChat, "", -time.Second, 30 * time.Second},
		"but a third pod would remain":        {2, streamChat, "", -time.Second, 5 * time.Second},
		"a huge request and a third pod":      {2, huge, "", -time.Second, stays},
		"a huge request":                      {1, huge, "", time.Second, stays},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				text, took := pause(t, c.others, c.body, c.head, c.passed)
				switch {
				case c.movesAfter == stays && !strings.Contains(text, "the same pod"):
					t.Errorf("the request was given up after %s: %s", took, text)
				case c.movesAfter != stays && (!isWholeChat(text) || took < c.movesAfter || took > c.movesAfter+time.Second):
					t.Errorf("after %s, want %s, got\n%s", took, c.movesAfter, text)
				}
			})
		})
	}
}

// fullPeer is a region that has the model, and no room.
type fullPeer struct{ *fakeSpiller }

func (fullPeer) HasTarget(time.Time, core.Query) bool { return true }

func TestLoneRequestLeavesAPausedPodIfAnotherRegionWouldRemain(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		text, took := pause(t, 1, streamChat, "", -time.Second, func(o *options) { o.Spill = fullPeer{new(fakeSpiller)} })
		if !isWholeChat(text) || took != 5*time.Second {
			t.Errorf("after %s, want 5s, got\n%s", took, text)
		}
	})
}
