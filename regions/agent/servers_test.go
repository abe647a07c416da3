package agent

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// llamaServer returns a stand-in for llama.cpp with its default flags, whose chats are served by chat.
func llamaServer(t *testing.T, chat http.HandlerFunc) *httptest.Server {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/chat/completions":
			chat(w, r)
		case "/v1/models":
			_, _ = io.WriteString(w, `{"data":[{"id":"m","owned_by":"llamacpp","meta":{"n_ctx":4096}}]}`)
		case "/props":
			_, _ = io.WriteString(w, `{"total_slots":4}`)
		case "/health":
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(s.Close)
	return s
}

func (s *site) awaitSlots(pods int) {
	s.t.Helper()
	rhumbtest.Eventually(s.t, testTimeout, func() bool {
		m := s.pool.Models(time.Now(), nil)
		return len(m) == 1 && m[0].Slots == core.Slots(4*pods) && m[0].Fingerprint != core.Fingerprint{}
	}, "the pods report their slots")
}

// Two requests that seem to fit outgrow the only pod's context together.
func TestOverflowOfASharedContextIsRetriedAlone(t *testing.T) {
	t.Parallel()
	var arrived, running, most atomic.Int32
	var both sync.WaitGroup
	both.Add(2)
	o := standaloneOptions()
	s := startOnServers(t, &o, llamaServer(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if arrived.Add(1) <= 2 {
			both.Done()
			both.Wait()
			http.Error(w, `{"error":{"code":500,"message":"Context size has been exceeded.","type":"server_error"}}`, http.StatusInternalServerError)
			return
		}
		most.Store(max(most.Load(), running.Add(1)))
		running.Add(-1)
		_, _ = io.WriteString(w, `{"choices":[{"message":{"content":"fine"},"finish_reason":"stop"}]}`)
	}))
	s.awaitSlots(1)
	var clients sync.WaitGroup
	for range 2 {
		clients.Go(func() {
			body := fmt.Sprintf(`{"model":"m","max_tokens":9,"messages":[{"role":"user","content":%q}]}`, strings.Repeat("7", 3000))
			if res, text, err := s.do(http.MethodPost, s.url("/v1/chat/completions"), body); err != nil || res.StatusCode != http.StatusOK {
				t.Errorf("got %q, %v", text, err)
			}
		})
	}
	clients.Wait()
	if pod := s.pool.Pods()[0]; arrived.Load() != 4 || most.Load() != 1 || pod.Failed != 0 {
		t.Errorf("%d attempts, of which %d retries ran at once; the pod is %+v", arrived.Load(), most.Load(), pod)
	}
}

func TestRootPassesABalancersCheckWithoutAKey(t *testing.T) {
	t.Parallel()
	o := standaloneOptions()
	o.Keys = ringOf(t, "team")
	s := startOnServers(t, &o, llamaServer(t, http.NotFound))
	s.awaitSlots(1)
	for _, c := range []struct {
		method, key string
		want        int
	}{{"GET", "", 200}, {"HEAD", "", 200}, {"GET", "wrong", 401}, {"POST", "", 401}} {
		var header []string
		if c.key != "" {
			header = []string{"Authorization", "Bearer " + c.key}
		}
		if res, text, err := s.do(c.method, s.url("/"), "", header...); err != nil || res.StatusCode != c.want {
			t.Errorf("%+v: got %v, %q, %v", c, res, text, err)
		}
	}
}

func TestStatusCountsASilentConnection(t *testing.T) {
	t.Parallel()
	o := standaloneOptions()
	o.Head.Time = 50 * time.Millisecond
	s := startOnServers(t, &o, llamaServer(t, http.NotFound))
	silent, err := new(net.Dialer).DialContext(t.Context(), "tcp", s.Addrs()[0].String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = silent.Close() }()
	rhumbtest.Eventually(t, testTimeout, func() bool {
		causes := s.gateway.Activity(usage.Filter{Minutes: 5}).Causes
		return len(causes) == 1 && causes[0].Outcome == "connection closed" && strings.Contains(causes[0].Reason, "agent.limits.header_timeout")
	}, "status counts the connection")
}

// Go's client stops uploading at the response, but many others read only after they have sent the whole body.
func TestClientThatUploadsTooMuchLearnsTheLimit(t *testing.T) {
	t.Parallel()
	o := standaloneOptions()
	o.Limits.Body = 1000
	s := startOnServers(t, &o, llamaServer(t, http.NotFound))
	s.awaitSlots(1)
	c, err := new(net.Dialer).DialContext(t.Context(), "tcp", s.Addrs()[0].String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	const size = 32 << 20
	_, _ = fmt.Fprintf(c, "POST /v1/embeddings HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", size)
	if _, err := c.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(c)
	for _, want := range []string{" 413 ", "1000 bytes", "agent.limits.body"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("got %q, %v; want %q in it", text, err, want)
		}
	}
}
