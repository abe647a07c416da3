package agent

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
)

// frontend is one kind of inference request.
type frontend struct{ Path, body string }

func (f frontend) String() string { return fmt.Sprintf("%s %q", f.Path, f.body) }

const (
	grpcService = "/inference.GRPCInferenceService/"
	grpcRequest = "\x00\x00\x00\x00\x07\x0a\x05llama" // a frame with only the model's name
)

var frontends = []frontend{
	{"/v2/models/llama/infer", `{"inputs":[]}`},
	{"/v2/models/llama/generate", `{"text_input":"hi"}`},
	{"/v2/models/llama/generate_stream", `{"text_input":"hi","stream":true}`},
	{"/v1/completions", `{"model":"llama","prompt":"hi"}`},
	{"/v1/completions", `{"model":"llama","prompt":"hi","stream":true}`},
	{grpcService + "ModelInfer", grpcRequest},
	{grpcService + "ModelStreamInfer", grpcRequest},
}

// burstyRegion is a generated region of equal, untuned engines, and the bursts of requests that it gets.
type burstyRegion struct {
	Pods, Slots int
	Batching    batching
	Takes       time.Duration
	Metrics     bool
	Frontend    frontend
	Bursts      []int // each begins when the previous one is complete
}

func drawBursts(seed uint64) burstyRegion {
	rng := rand.New(rand.NewPCG(seed, 1))
	b := burstyRegion{
		Pods:     1 + rng.IntN(3),
		Slots:    []int{1, 4, 16, 48}[rng.IntN(4)],
		Batching: []batching{instanceEach, dynamicBatches, insideBackend, ensembleOfLLM}[seed%4],
		Takes:    []time.Duration{100 * time.Millisecond, time.Second, 3 * time.Second}[rng.IntN(3)],
		Metrics:  rng.IntN(2) == 0,
		Frontend: frontends[seed%uint64(len(frontends))],
	}
	for range 3 {
		b.Bursts = append(b.Bursts, 1+rng.IntN(min(150, 8*b.Pods*b.Slots)))
	}
	return b
}

// startPods starts the region's engines.
func (b burstyRegion) startPods(m *members) (pods []core.Pod) {
	for i := range b.Pods {
		e := &batchingEngine{batching: b.Batching, takes: b.Takes, slots: make(chan struct{}, b.Slots)}
		pod := openAIPod(i, m.serve(e), core.PodModel{Name: "llama"})
		pod.HTTP, pod.GRPC = m.serve(e), m.serve(e)
		pod.Models = append(pod.Models, core.PodModel{Name: "inner"})
		if b.Metrics {
			pod.Metrics = m.serve(e)
		}
		pods = append(pods, pod)
	}
	return pods
}

func (b burstyRegion) start(m *members) *site {
	m.count = 0
	o, _ := m.options("region", "llama", "inner")
	setPods(m.t, &o, b.startPods(m))
	s := m.start(o, nil)
	<-time.After(3 * time.Second)
	return s
}

// check compares the time that the bursts take through an agent with their time under plain least connections.
func (b burstyRegion) check(m *members) {
	s, direct := b.start(m), b.startPods(m)
	transport := &http.Transport{DialContext: m.memory.dial, Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(b.Frontend.body == grpcRequest)
	defer transport.CloseIdleConnections()
	timeBursts := func(url func(request int) string) time.Duration {
		began := time.Now()
		for _, size := range b.Bursts {
			var clients sync.WaitGroup
			for i := range size {
				clients.Go(func() { b.Frontend.send(m.t, transport, url(i)) })
				<-time.After(time.Microsecond) // fixes the order of arrival
			}
			clients.Wait()
		}
		return time.Since(began)
	}
	got := timeBursts(func(int) string { return s.url("") })
	// Least connections deals a burst out to idle pods in turn.
	want := timeBursts(func(request int) string { return "http://" + direct[request%b.Pods].HTTP.String() })
	if got > want*11/10 {
		m.t.Errorf("the bursts took %v, and %v with least connections", got, want)
	}
}

func (f frontend) send(t *testing.T, via http.RoundTripper, url string) {
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, url+f.Path, strings.NewReader(f.body))
	if f.body == grpcRequest {
		req.Header = http.Header{"Content-Type": {rpc.ContentType}, "Te": {"trailers"}}
	}
	res, err := via.RoundTrip(req)
	if err != nil {
		t.Error(err)
		return
	}
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(res.Body)
	status := cmp.Or(res.Trailer.Get(rpc.StatusHeader), "0")
	if err != nil || res.StatusCode != http.StatusOK || status != "0" || len(body) == 0 || strings.Contains(string(body), "error") {
		t.Errorf("%s, %v, %v: %q", res.Status, res.Trailer, err, body)
	}
}

func TestSlotsFollowFromTritonsConfiguration(t *testing.T) {
	for kind, want := range map[batching]int{instanceEach: 48, dynamicBatches: 48, sequenceBatches: 48, ensembleOfLLM: 24, insideBackend: 8} {
		inVirtualTime(t, func(m *members) {
			s := burstyRegion{Pods: 1, Slots: 24, Batching: kind, Metrics: true}.start(m)
			if pod, _ := s.pool.Pod("pod-0", "llama"); pod.Slots != want {
				t.Errorf("%s: %d slots, want %d", kind, pod.Slots, want)
			}
			if r, _ := s.signals.Reading("pod-0", "llama"); kind == insideBackend && r.Facts.Generated != 7 {
				t.Errorf("the vLLM backend's token counter is %d, want 7", r.Facts.Generated)
			}
		})
	}
}

func TestRunningSequencesDoNotWaitBehindStarts(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		s := burstyRegion{Pods: 1, Slots: 4, Batching: sequenceBatches, Takes: 100 * time.Millisecond, Metrics: true}.start(m)
		began := time.Now()
		var clients sync.WaitGroup
		for id := range 40 {
			clients.Go(func() {
				for _, flags := range []string{`,"sequence_start":true`, "", `,"sequence_end":true`} {
					step := frontend{frontends[0].Path, fmt.Sprintf(`{"inputs":[],"parameters":{"sequence_id":%d%s}}`, id+1, flags)}
					step.send(m.t, s.client.Transport, s.url(""))
				}
			})
		}
		clients.Wait()
		if took := time.Since(began); took > 3300*time.Millisecond {
			t.Errorf("ten rounds of 300 ms took %v", took)
		}
	})
}
