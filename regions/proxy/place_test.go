package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// rigSlots is how many requests a pod of a rig takes at a time.
const rigSlots = 8

// holdingPod blocks each request until it is released.
func holdingPod(t *testing.T) (addr string, letGo func()) {
	t.Helper()
	hold := make(chan struct{})
	var once sync.Once
	letGo = func() { once.Do(func() { close(hold) }) }
	addr = startPod(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		select {
		case <-hold:
		case <-r.Context().Done():
		}
		_, _ = io.WriteString(w, "held")
	})
	t.Cleanup(letGo)
	return addr, letGo
}

// fill occupies all slots and queues n more requests.
func (g *rig) fill(t *testing.T, pods, n int) (ended *sync.WaitGroup) {
	t.Helper()
	ended = &sync.WaitGroup{}
	for range pods*rigSlots + n {
		ended.Go(func() {
			if res, text, err := g.post("/v2/models/llama/infer", "{}"); err != nil || res.StatusCode != http.StatusOK {
				t.Errorf("%v %q %v", res, text, err)
			}
		})
	}
	rhumbtest.Eventually(t, patience, func() bool {
		held := 0.0
		for _, v := range g.metric("rhumb_proxy_in_flight") {
			held += v
		}
		return held == float64(pods*rigSlots) && g.local.Queue.Waiting()[llama] == n
	}, "all slots are taken")
	return ended
}

func withLongQueueWait(o *options) { o.Admit.MaxWait = patience }

func TestRequestsWaitForASlot(t *testing.T) {
	pod, letGo := holdingPod(t)
	g := newRig(t, withLongQueueWait, pod)
	ended := g.fill(t, 1, 5)
	if got := g.pool.Loads()[0].InFlight; got != rigSlots {
		t.Errorf("%d requests on a pod of %d slots", got, rigSlots)
	}
	letGo()
	ended.Wait()
}

func TestQueueTimeoutSetsRetryAfter(t *testing.T) {
	pod, letGo := holdingPod(t)
	g := newRig(t, withLongQueueWait, pod)
	ended := g.fill(t, 1, 0)
	res, text, err := g.post("/v2/models/llama/generate", "{}", "Test-Wait", "50ms")
	if err != nil || res.StatusCode != http.StatusTooManyRequests || res.Header.Get("Retry-After") == "" || res.Header.Get(proxy.ReasonHeader) != "queue-timeout" {
		t.Errorf("%v %q %v, want 429 with a Retry-After for queue-timeout", res, text, err)
	}
	letGo()
	ended.Wait()
}

// TestFullQueueWithoutPods checks that an immediate rejection distinguishes busy pods from no
// pods.
func TestFullQueueWithoutPods(t *testing.T) {
	g := newRig(t, func(o *options) { o.Admit.Bound = 1; withLongQueueWait(o) }, startPod(t, echo("a")))
	g.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.NotReady})
	var first sync.WaitGroup
	first.Go(func() {
		if res, text, err := g.post("/v2/models/llama/generate", "{}"); err != nil || text != "a:2" {
			t.Errorf("%v %q %v", res, text, err)
		}
	})
	rhumbtest.Eventually(t, patience, func() bool { return g.local.Queue.Waiting()[llama] == 1 }, "the first waits")
	res, text, err := g.post("/v2/models/llama/generate", "{}")
	if err != nil || res.StatusCode != http.StatusServiceUnavailable || res.Header.Get(proxy.ReasonHeader) != "no-pod" {
		t.Errorf("%v %q %v, want 503 for no-pod", res, text, err)
	}
	g.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.Passing})
	first.Wait()
}

// TestSpilledInRequestIsNotQueued checks that a spilled-in request is rejected instead of queued.
func TestSpilledInRequestIsNotQueued(t *testing.T) {
	pod, letGo := holdingPod(t)
	g := newRig(t, withLongQueueWait, pod)
	ended := g.fill(t, 1, 0)
	res, text, err := g.post("/v2/models/llama/generate", "{}", proxy.SpillHeader, "there")
	if err != nil || res.StatusCode != http.StatusServiceUnavailable || res.Header.Get(proxy.NotStartedHeader) == "" {
		t.Errorf("%v %q %v, want 503 and %s", res, text, err, proxy.NotStartedHeader)
	}
	letGo()
	ended.Wait()
}

// fullRegion rejects all requests for lack of capacity, and counts them.
func fullRegion(t *testing.T, asked *int) string {
	t.Helper()
	var mu sync.Mutex
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "PRI" {
			http.Error(w, "no such version", http.StatusHTTPVersionNotSupported)
			return
		}
		mu.Lock()
		defer mu.Unlock()
		*asked++
		w.Header().Set(proxy.NotStartedHeader, "1")
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// TestTheNextRegionIsTriedOnce checks that two full regions are tried, and that no started
// request is resent.
func TestTheNextRegionIsTriedOnce(t *testing.T) {
	var asked int
	full := fullRegion(t, &asked)
	there := newPeer(t, enableBothProtocols, echo("there"))
	to := &fakeSpiller{urls: []string{full, there.URL}, knows: true}
	g := newRig(t, withSpiller(to))
	if res, text, err := g.post("/v2/models/llama/infer", "body"); err != nil || text != "there:4" {
		t.Fatalf("%v %q %v", res, text, err)
	}
	to.check(t, core.EndNotStarted, core.EndServed)

	asked = 0
	to = &fakeSpiller{urls: []string{full}, knows: true}
	g = newRig(t, withSpiller(to))
	if res, text, err := g.post("/v2/models/llama/infer", "body"); err != nil || res.StatusCode != http.StatusServiceUnavailable || asked != 2 {
		t.Errorf("%v %q %v after %d regions, want 503 after two", res, text, err, asked)
	}
	to.check(t, core.EndNotStarted, core.EndNotStarted)
}

// TestOverflowingQueueSpills checks that an overflowing queue spills, but not to a region that is
// spilling here.
func TestOverflowingQueueSpills(t *testing.T) {
	for _, hosts := range []bool{false, true} {
		runInVirtualTime(t, fmt.Sprintf("hosts %v", hosts), func(t *testing.T) {
			there := newPeer(t, enableBothProtocols, echo("there"))
			to := &fakeSpiller{knows: true}
			pod, letGo := holdingPod(t)
			g := newRig(t, func(o *options) {
				o.Spill = to
				withLongQueueWait(o)
				o.Admit.OverflowAbove, o.Admit.OverflowBelow = 20*time.Millisecond, time.Millisecond
			}, pod, startPod(t, echo("b")))
			if hosts {
				g.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.NotReady})
				if res, text, err := g.post("/v2/models/llama/generate", "{}", proxy.SpillHeader, "there"); err != nil || text != "b:2" {
					t.Fatalf("%v %q %v", res, text, err)
				}
				g.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.Passing})
			}
			g.pool.SetChecks(time.Now(), "b", llama, verdict.Checks{Finding: verdict.NotReady})
			ended := g.fill(t, 1, 0)
			to.mu.Lock()
			to.urls = []string{there.URL}
			to.mu.Unlock()
			res, text, err := g.post("/v2/models/llama/generate", "{}", "Test-Wait", "300ms")
			want := http.StatusOK
			if hosts {
				want = http.StatusTooManyRequests
			}
			if err != nil || res.StatusCode != want {
				t.Errorf("%v %q %v, want %d", res, text, err, want)
			}
			letGo()
			ended.Wait()
		})
	}
}

// TestEachLimitHasItsReason: connecting, the first byte, between tokens, in all.
func TestEachLimitHasItsReason(t *testing.T) {
	silent := func(t *testing.T) string {
		pod, _ := holdingPod(t)
		return pod
	}
	for name, tt := range map[string]struct {
		pod    func(*testing.T) string
		limit  func(*proxy.Limits)
		status int
		reason string
	}{
		"first byte": {silent, func(l *proxy.Limits) { l.FirstByte = 50 * time.Millisecond }, http.StatusGatewayTimeout, "first-byte-timeout"},
		"total":      {silent, func(l *proxy.Limits) { l.Total = 50 * time.Millisecond }, http.StatusGatewayTimeout, "total-timeout"},
		"lost": {
			func(t *testing.T) string { return closesAfterOneByte(t) }, func(*proxy.Limits) {}, http.StatusBadGateway, "pod-lost",
		},
	} {
		runInVirtualTime(t, name, func(t *testing.T) {
			g := newRig(t, limits(tt.limit), tt.pod(t))
			res, text, err := g.post("/v2/models/llama/infer", "{}")
			if err != nil || res.StatusCode != tt.status || res.Header.Get(proxy.ReasonHeader) != tt.reason {
				t.Errorf("%v %q %v, want %d for %s", res, text, err, tt.status, tt.reason)
			}
		})
	}
}

// TestTotalEndsAStream checks that the total timeout produces an error event.
func TestTotalEndsAStream(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		words := make(chan string, 1)
		words <- "one"
		g := newRig(t, limits(func(l *proxy.Limits) { l.Total = 300 * time.Millisecond }), startPod(t, stepPod(words, nil)))
		_, text, err := g.post("/v2/models/llama/generate_stream", "{}")
		wantTerminal(t, text, err)
		if !strings.Contains(text, "took too long") {
			t.Errorf("final event = %q", text)
		}
		g.ended(core.EndOverdue, 1)
	})
}

// TestPodQueueRejectionIsRetried checks that a rejection by a pod's queue is retried
// without blame, and relayed if all pods reject.
func TestPodQueueRejectionIsRetried(t *testing.T) {
	busy := func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = io.WriteString(w, `{"error":"[request id: <id_unknown>] Exceeds maximum queue size"}`)
	}
	g := newRig(t, nil, startPod(t, busy), startPod(t, echo("b")))
	if res, text, err := g.post("/v2/models/llama/generate", "{}"); err != nil || text != "b:2" {
		t.Errorf("%v %q %v", res, text, err)
	}
	// infer may not be tried again by this rule: an ensemble's part may have run.
	if res, text, err := g.post("/v2/models/llama/infer", "{}"); err != nil || res.StatusCode != http.StatusServiceUnavailable && text != "b:2" {
		t.Errorf("%v %q %v", res, text, err)
	}
	all := newRig(t, nil, startPod(t, busy))
	if res, text, err := all.post("/v2/models/llama/infer", "{}"); err != nil || !strings.Contains(text, "Exceeds maximum queue size") {
		t.Errorf("%v %q %v, want the pod's own words", res, text, err)
	}
}

// TestASlowConnectIsTriedElsewhere checks that a connect timeout is retried within the error
// budget.
func TestASlowConnectIsTriedElsewhere(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const limit = 50 * time.Millisecond
		neverAccepts := listen(t).Addr().String()
		g := newRig(t, limits(func(l *proxy.Limits) { l.Dial = limit }), neverAccepts, startPod(t, echo("b")))
		began := time.Now()
		res, text, err := g.post("/v2/models/llama/infer", "{}")
		if err != nil || text != "b:2" {
			t.Fatalf("%v %q %v", res, text, err)
		}
		if took := time.Since(began); took != limit {
			t.Errorf("the request took %v, want the connect timeout of %v", took, limit)
		}
	})
}
