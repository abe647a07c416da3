package proxy_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/placement/place/placetest"
	"github.com/rhumb-lb/rhumb/regions/placement/spill"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

const (
	streamedPrompt = `{"model":"llama","prompt":"x","stream":true,"max_tokens":9}`
	emptyChunk     = `{"id":"c","choices":[{"index":0,"delta":{"role":"assistant","content":""},"text":""}]}`
	wordChunk      = `{"id":"c","choices":[{"index":0,"text":" a"}]}`
	stopChunk      = `{"id":"c","choices":[{"index":0,"text":" b","finish_reason":"stop"}]}`
	errorChunk     = `{"error":{"message":"the context is full"}}`
)

// sendChunks reads the request, then sends and flushes events.
func sendChunks(w http.ResponseWriter, r *http.Request, chunks ...string) {
	_, _ = io.Copy(io.Discard, r.Body)
	w.Header().Set("Content-Type", "text/event-stream")
	for _, c := range chunks {
		_, _ = io.WriteString(w, "data: "+c+"\n\n")
	}
	_ = http.NewResponseController(w).Flush()
}

func endsAfter(chunks ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { sendChunks(w, r, chunks...) }
}

func abortsAfter(chunks ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		sendChunks(w, r, chunks...)
		panic(http.ErrAbortHandler)
	}
}

func dropsConnection(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	panic(http.ErrAbortHandler)
}

func rejectsWith(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, errorChunk, status) }
}

// rowSpiller adapts a real spiller to the proxy.
type rowSpiller struct {
	*spill.Spiller
	placetest.SameCopies
}

// spillingTo makes a proxy spill to the given ones, in order.
func spillingTo(peers ...*rig) func(*options) {
	s := spill.New(spill.Options{
		Region: "here", Names: gateway.NoFleet{}.Names,
		Snapshot: func() core.Snapshot { return core.Snapshot{} }, Trips: func() []core.Trip { return nil },
	})
	row := core.SpillRow{Source: "here", Model: llama, Lifetime: time.Hour}
	for _, p := range peers {
		at := netip.MustParseAddrPort(p.addr)
		row.Targets = append(row.Targets, core.SpillTarget{
			Region: core.RegionID(p.addr), Endpoint: core.Endpoint{Scheme: "http", Host: at.Addr().String(), Port: at.Port()},
		})
	}
	s.Heard(time.Now(), row)
	return func(o *options) { o.Spill = rowSpiller{Spiller: s} }
}

// wantBlameless fails if the pool or the probes hold anything against a pod.
func (g *rig) wantBlameless() {
	g.tb.Helper()
	g.waitForRelease()
	g.mu.Lock()
	defer g.mu.Unlock()
	against := func(o core.Observation) bool { return o.Kind != core.SawServed && o.Kind != core.SawAborted }
	if g.blamed() > 0 || slices.ContainsFunc(g.observed, against) {
		g.tb.Errorf("blamed %d times, observed %v", g.blamed(), g.observed)
	}
}

func TestRejectedRequestsAreNotPodFailures(t *testing.T) {
	for name, reject := range map[string]http.HandlerFunc{
		"dropped":                    dropsConnection,
		"abort after headers":        abortsAfter(),
		"abort after role":           abortsAfter(emptyChunk),
		"end after role":             endsAfter(emptyChunk),
		"error event":                endsAfter(emptyChunk, errorChunk),
		"error event and abort":      abortsAfter(errorChunk),
		"error in an engine's words": endsAfter(emptyChunk, `{"error":{"message":"tool unavailable"}}`),
		"error after output":         endsAfter(wordChunk, errorChunk),
		"500":                        rejectsWith(500),
		"501":                        rejectsWith(501),
	} {
		t.Run(name, func(t *testing.T) {
			pod := startPod(t, reject)
			one, three, peer := newRig(t, nil, pod), newRig(t, withResume(t), pod, pod, pod), newRig(t, nil, pod, pod)
			if name != "error in an engine's words" { // which is resumed, with pauses of seconds
				three.setFingerprints(3)
			}
			var all sync.WaitGroup
			for _, g := range []*rig{one, three, newRig(t, spillingTo(peer))} {
				for range 12 {
					all.Go(func() {
						if _, _, err := g.post("/v1/completions", streamedPrompt); err != nil {
							t.Error(err)
						}
					})
				}
			}
			all.Wait()
			for _, g := range []*rig{one, three, peer} {
				g.wantBlameless()
			}
		})
	}
}

// A spilled request that a pod drops must not look like a region without room.
func TestSpilledRejectionIsNotRepeatedForever(t *testing.T) {
	g := newRig(t, spillingTo(newRig(t, nil, startPod(t, dropsConnection))))
	res, text, err := g.post("/v1/completions", streamedPrompt)
	if err != nil || res.StatusCode != http.StatusBadGateway || !strings.Contains(text, "rejected") {
		t.Fatalf("%v, %s", err, text)
	}
}

func TestPodThatAbortsGoodRequestsIsEjected(t *testing.T) {
	for _, broken := range []http.HandlerFunc{dropsConnection, abortsAfter(emptyChunk)} {
		g := newRig(t, nil, startPod(t, broken), startPod(t, endsAfter(emptyChunk, stopChunk, "[DONE]")))
		for range 12 {
			if _, text, err := g.post("/v1/completions", streamedPrompt); err != nil || !strings.Contains(text, "[DONE]") {
				t.Fatalf("%v, %s", err, text)
			}
			g.waitForRelease()
		}
		if p := g.pool.Pods()[0]; p.State != core.PodEjected || p.Failed != 5 {
			t.Errorf("%+v, want it ejected after five failures", p)
		}
	}
}

func TestRejectionDuringUploadReachesTheClient(t *testing.T) {
	pod := rawPod(t, func(c net.Conn) {
		_, _ = c.Read(make([]byte, 4<<10))
		_, _ = io.WriteString(c, "HTTP/1.1 413 Too Large\r\nConnection: close\r\nContent-Length: 2\r\n\r\nno")
	})
	g := newRig(t, func(o *options) { o.Limits.Buffer = 16 << 20 }, pod)
	res, text, err := g.post("/v2/models/llama/infer", strings.Repeat("x", 10<<20))
	if err != nil || res.StatusCode != http.StatusRequestEntityTooLarge || text != "no" {
		t.Fatalf("%v, %s", err, text)
	}
	g.wantBlameless()
}

func TestClosedKeepAliveIsNotPodFailure(t *testing.T) {
	for _, c := range []struct {
		path     string
		requests int
		idle     time.Duration
	}{
		{"/v1/completions", 20, 0}, // more than any retry budget
		{"/v1/responses", 3, 0},
		{"/v2/models/llama/infer", 2, 200 * time.Millisecond},
	} {
		now := time.Now()
		g := newRig(t, func(o *options) { o.Now = func() time.Time { return now } }, hangUpPod(t, new(atomic.Int32)))
		for range c.requests {
			if _, text, err := g.post(c.path, "{}"); err != nil || text != "ok" {
				t.Fatalf("%s: %v, %s", c.path, err, text)
			}
			<-time.After(c.idle)
		}
		g.wantBlameless()
	}
}

func TestFirstByteLimitLastsUntilTheFirstToken(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		g := newRig(t, func(o *options) { o.Limits.FirstByte = 50 * time.Millisecond }, startPod(t, func(w http.ResponseWriter, r *http.Request) {
			sendChunks(w, r, emptyChunk)
			<-r.Context().Done()
		}))
		_, _, _ = g.post("/v1/completions", streamedPrompt)
		g.ended(core.EndTimeout, 1)
		if saw := g.observations(); len(saw) > 0 {
			t.Errorf("observed %v without a token", saw)
		}
	})
}

func TestTTFTMeasuresOutput(t *testing.T) {
	for _, c := range []struct {
		pod   http.HandlerFunc
		least time.Duration
	}{
		{rejectsWith(400), 0},
		{endsAfter(emptyChunk, errorChunk), 0},
		{func(w http.ResponseWriter, r *http.Request) {
			sendChunks(w, r, emptyChunk)
			<-time.After(50 * time.Millisecond)
			sendChunks(w, r, stopChunk, "[DONE]")
		}, 50 * time.Millisecond},
	} {
		g := newRig(t, nil)
		p := g.pool
		setOnlyPod(p, core.Pod{OpenAI: netip.MustParseAddrPort(startPod(t, c.pod))})
		_, _, _ = g.post("/v1/completions", streamedPrompt)
		g.waitForRelease()
		if got := p.Models(time.Now(), nil)[0].TTFT.Duration(); got < c.least || c.least == 0 && got != 0 {
			t.Errorf("TTFT %v, want %v", got, c.least)
		}
	}
}

func setOnlyPod(p *pool.Pool, pod core.Pod) {
	pod.ID, pod.Models = "a", []core.PodModel{{Name: llama, Slots: 8}}
	p.SetPods(time.Now(), []core.Pod{pod})
	p.SetChecks(time.Now(), pod.ID, llama, verdict.Checks{Finding: verdict.Passing})
}

func TestMissingPortIsRefusedWithoutWaiting(t *testing.T) {
	at := netip.MustParseAddrPort(startPod(t, echo("a")))
	region := func(pod core.Pod, peers ...*rig) *rig {
		g := newRig(t, spillingTo(peers...))
		setOnlyPod(g.pool, pod)
		return g
	}
	kserve, openAI := core.Pod{HTTP: at}, core.Pod{OpenAI: at}
	for _, c := range []struct {
		g          *rig
		path, want string
		status     int
	}{
		{region(kserve), "/v1/embeddings", "openai port", 501},
		{region(openAI), "/v2/models/llama/infer", "http port", 501},
		{region(kserve, region(kserve), region(kserve), region(kserve)), "/v1/embeddings", "openai port", 501},
		{region(kserve, region(kserve), region(kserve), region(openAI)), "/v1/embeddings", "a:2", 200},
	} {
		res, text, err := c.g.post(c.path, "{}", "Test-Wait", "1m")
		if err != nil || res.StatusCode != c.status || !strings.Contains(text, c.want) {
			t.Errorf("%s: %v, %s; want %d with %q", c.path, err, text, c.status, c.want)
		}
	}
}

func TestSlotAfterDisconnect(t *testing.T) {
	for _, c := range []struct {
		name, engine string
		streams      bool
	}{
		{"finishes", "triton", true}, {"finishes", "triton", false}, {"shutdown", "triton", true}, {"never ends", "triton", true}, {"cancelled", "vllm", true},
		{"cancelled", "triton", true},
	} {
		runInVirtualTime(t, c.name, func(t *testing.T) {
			started, finish := make(chan struct{}), make(chan struct{})
			g := newRig(t, func(o *options) {
				o.Engine = func(core.PodID) string { return c.engine }
				o.FinishesStreams = func(core.PodID) bool { return c.streams && c.name != "cancelled" }
				if c.name == "never ends" {
					o.Limits.FirstByte = 200 * time.Millisecond
				}
			}, startPod(t, func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				if c.streams {
					sendChunks(w, r, wordChunk)
				}
				close(started)
				select {
				case <-finish:
					sendChunks(w, r, stopChunk, "[DONE]")
				case <-r.Context().Done():
				}
			}))
			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			path, body := "/v1/completions", streamedPrompt
			if !c.streams {
				path, body = "/v1/chat/completions", `{"model":"llama","messages":[]}`
				go func() { <-started; leave() }()
			}
			if res, err := g.client.Do(newRequest(t, http.MethodPost, g.url+path, strings.NewReader(body)).WithContext(ctx)); err == nil {
				res.Body.Close()
			}
			switch c.name {
			case "finishes":
				g.ended(core.EndClientGone, 1)
				if n := g.pool.Pods()[0].InFlight; n != 1 {
					t.Errorf("%d in flight while the pod generates, want 1", n)
				}
				close(finish)
				g.wantBlameless()
			case "shutdown":
				g.proxy.Dismiss()
			}
			rhumbtest.Eventually(t, patience, func() bool { return g.pool.Pods()[0].InFlight == 0 }, "the slot is free")
		})
	}
}
