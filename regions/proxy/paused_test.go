package proxy_test

import (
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

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/engine"
	"github.com/rhumb-lb/rhumb/regions/internal/verdict"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// pipeListener serves in-memory connections, which work in virtual time.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error   { l.once.Do(func() { close(l.closed) }); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// pause sends a request to pod a, which pauses for ten minutes less a second. The pause begins after head, the start
// of a stream, or else before any response. The pod passes its last health check at the given time after the request.
// pause returns the response and how long it took.
func pause(t *testing.T, others int, body, head string, passed time.Duration) (text string, took time.Duration) {
	const lasts = 599 * time.Second
	l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	healthy := chatEngine{}.handler(t, new(atomic.Int32))
	server := &http.Server{Handler: firstThen(1, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "text/event-stream")
		if fmt.Fprint(w, head); head != "" {
			_ = http.NewResponseController(w).Flush()
		}
		select {
		case <-time.After(lasts):
			fmt.Fprint(w, `data: {"choices":[{"delta":{"content":"the same pod"},"finish_reason":"stop"}]}`+"\n\ndata: [DONE]\n\n")
		case <-r.Context().Done():
		}
	}, healthy)}
	go func() { _ = server.Serve(l) }()
	defer server.Close()

	pods, began := pool.New(pool.DefaultOptions()), time.Now()
	var set []regions.Pod
	for i := range 1 + others {
		set = append(set, regions.Pod{ID: regions.PodID(rune('a' + i)), OpenAI: netip.MustParseAddrPort(fmt.Sprint("192.0.2.1:", i+1)), Models: []regions.PodModel{{Name: llama, Slots: 8}}})
	}
	pods.SetPods(began, set)
	admit := func(pod regions.PodID) {
		pods.SetState(time.Now(), pod, llama, regions.PodReady)
		pods.Learn(time.Now(), pod, llama, regions.Facts{Fingerprint: loaded})
	}
	admit("a")
	o := proxy.DefaultOptions("here", pods)
	o.Engine = func(regions.PodID) string { return engine.VLLM }
	o.Dial = func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		l.conns <- far
		return near, nil
	}
	p := proxy.New(o)
	defer p.CloseIdle()
	time.AfterFunc(2*time.Second, func() {
		for _, pod := range set[1:] {
			admit(pod.ID)
		}
		pods.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.Unanswered, Since: time.Now(), Passed: began.Add(passed)})
		p.PodOut("a", llama, true)
	})
	w := httptest.NewRecorder()
	p.Forward(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, chatURL, strings.NewReader(body)), regions.Request{Model: llama, Frontend: regions.OpenAI, Replayable: true, Streams: true})
	return w.Body.String(), time.Since(began)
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
		"a huge request":                      {1, huge, "", time.Second, stays},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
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
