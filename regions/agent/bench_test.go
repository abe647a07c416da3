package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

// shape is a kind of request whose cost matters. Its messages have known ends, so the client and the pod need no parser and
// allocate nothing.
type shape struct {
	name                    string
	request, response       []byte
	requestEnd, responseEnd string
	keyed                   bool // the request has a key with limits, and gets a usage record
	// allocations and kilobytes bound what the agent allocates for one request.
	allocations, kilobytes uint64
}

func plainMessage(head, body string) []byte {
	return fmt.Appendf(nil, "%s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", head, len(body), body)
}

func shapes() []shape {
	const ok, tensorEnd, chatEnd = "HTTP/1.1 200 OK", `"]}]}`, `"model":"llama"}`
	text := strings.Repeat("word ", 190)
	post := func(path, body string) []byte {
		return plainMessage("POST "+path+" HTTP/1.1\r\nHost: localhost\r\nUser-Agent: bench\r\nAuthorization: Bearer "+tokenOf("bench"), body)
	}
	tensor := func(direction string) string {
		return fmt.Sprintf(`{"%[1]ss":[{"name":"text_%[1]s","shape":[1],"datatype":"BYTES","data":["%s%s`, direction, text, tensorEnd)
	}
	infer := shape{request: post("/v2/models/llama/infer", tensor("input")), response: plainMessage(ok, tensor("output"))}
	message := `{"role":"user","content":"` + strings.Repeat(`fourteen bytes\n`, 128) + `"}`
	completion := `{"choices":[{"index":0,"message":{"content":"` + text + `"},"finish_reason":"length"}],` +
		`"usage":{"prompt_tokens":16000,"completion_tokens":190},` + chatEnd
	return []shape{
		{"infer", infer.request, infer.response, tensorEnd, tensorEnd, false, 60, 14},
		{"keyed-infer", infer.request, infer.response, tensorEnd, tensorEnd, true, 74, 15},
		{
			"keyed-chat", post("/v1/chat/completions", `{"messages":[`+strings.Repeat(message+",", 31)+message+"],"+chatEnd),
			plainMessage(ok, completion), chatEnd, chatEnd, true, 84, 16,
		},
		{
			"keyed-stream", post("/v1/chat/completions", `{"messages":[`+message+`],"stream":true,"stream_options":{"include_usage":true},`+chatEnd),
			streamedChat(200), chatEnd, "\r\n0\r\n\r\n", true, 260, 120,
		},
	}
}

// streamedChat returns a response with an event for each token.
func streamedChat(tokens int) []byte {
	const event = `data: {"id":"c","object":"chat.completion.chunk","model":"llama","choices":[{"index":0,"delta":{"content":" word"},"finish_reason":%s}]}` + "\n\n"
	chunk := func(data string) string { return fmt.Sprintf("%x\r\n%s\r\n", len(data), data) }
	return []byte("HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n" +
		strings.Repeat(chunk(fmt.Sprintf(event, "null")), tokens-1) + chunk(fmt.Sprintf(event, `"length"`)) + chunk("data: [DONE]\n\n") + chunk(""))
}

// BenchmarkRequest sends each shape through an agent to a pod and back, over loopback sockets. The allocations are the
// agent's. The time and the switches between goroutines include the client and the pod, which have one switch each.
func BenchmarkRequest(b *testing.B) {
	for _, s := range shapes() {
		b.Run(s.name, func(b *testing.B) {
			send := s.start(b)
			b.ReportAllocs()
			before := countSwitches()
			for b.Loop() {
				send()
			}
			b.ReportMetric(float64(countSwitches()-before)/float64(b.N), "switches/op")
		})
	}
}

// countSwitches estimates how often a goroutine has begun to run.
func countSwitches() (n uint64) {
	const samplingPeriod = 8 // of the runtime
	latencies := []metrics.Sample{{Name: "/sched/latencies:seconds"}}
	metrics.Read(latencies)
	for _, count := range latencies[0].Value.Float64Histogram().Counts {
		n += count * samplingPeriod
	}
	return n
}

// leastAllocated returns the allocations and bytes of the cheapest of many requests, since probes and emptied pools add to some.
func leastAllocated(t *testing.T, send func()) (allocations, size uint64) {
	t.Helper()
	if virtualtime.Raced {
		t.Skip("the race detector makes pools drop their buffers")
	}
	allocations, size = math.MaxUint64, math.MaxUint64
	var before, after runtime.MemStats
	for range 100 {
		runtime.ReadMemStats(&before)
		send()
		runtime.ReadMemStats(&after)
		allocations, size = min(allocations, after.Mallocs-before.Mallocs), min(size, after.TotalAlloc-before.TotalAlloc)
	}
	t.Logf("%d allocations of %d bytes in all", allocations, size)
	return allocations, size
}

func TestRequestsAllocateLittle(t *testing.T) {
	for _, s := range shapes() {
		t.Run(s.name, func(t *testing.T) {
			if allocations, size := leastAllocated(t, s.start(t)); allocations > s.allocations || size > s.kilobytes*1000 {
				t.Errorf("want at most %d allocations of %d kB", s.allocations, s.kilobytes)
			}
		})
	}
}

// TestCallsAllocateLittle deducts the allocations of the client and the pod, which use net/http for HTTP/2.
func TestCallsAllocateLittle(t *testing.T) {
	const mostAllocations = 215
	message := append([]byte("\x00\x00\x00\x03\xf2\x0a\x05llama\x3a\xe8\x07"), make([]byte, 1000)...) // a model name and raw contents
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	callsTo := func(address string) uint64 {
		defer transport.CloseIdleConnections()
		allocations, _ := leastAllocated(t, func() {
			r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+address+inferCall, bytes.NewReader(message))
			r.Header = http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}}
			res, err := transport.RoundTrip(r)
			if err != nil {
				t.Fatal(err)
			}
			defer res.Body.Close()
			if n, err := io.Copy(io.Discard, res.Body); n != int64(len(message)) {
				t.Fatalf("got %d bytes, the error %v and the headers %v", n, err, res.Header)
			}
		})
		return allocations
	}
	s := new(shape)
	if own := callsTo(s.startAgent(t).Addrs()[0].String()) - callsTo(s.listen(t).String()); own > mostAllocations {
		t.Errorf("the agent has %d allocations, want at most %d", own, mostAllocations)
	}
}

const inferCall = "/inference.GRPCInferenceService/ModelInfer"

// start runs an agent with one ready pod until the test ends. It returns a function that sends one request.
func (s *shape) start(tb testing.TB) (send func()) {
	tb.Helper()
	conn, err := new(net.Dialer).DialContext(tb.Context(), "tcp", s.startAgent(tb).Addrs()[0].String())
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = conn.Close() })
	buffer := make([]byte, 128<<10)
	return func() {
		if response, err := exchangeMessages(conn, s.request, buffer, "HTTP/1.1 200 ", s.responseEnd); err != nil {
			tb.Fatalf("response %q, error %v", response, err)
		}
	}
}

// exchangeMessages sends one message, and reads the next into buffer. That must have the given start.
func exchangeMessages(conn net.Conn, message, buffer []byte, start, end string) ([]byte, error) {
	_, err := conn.Write(message)
	size := 0
	for err == nil && string(buffer[max(0, size-len(end)):size]) != end {
		var n int
		n, err = io.ReadAtLeast(conn, buffer[size:], 1)
		size += n
		if known := min(size, len(start)); string(buffer[:known]) != start[:known] {
			err = errors.New("unexpected message")
		}
	}
	return buffer[:size], err
}

// ServeHTTP is a pod that responds at once. It takes a connection from net/http at the client's first request.
func (s *shape) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.URL.Path == inferCall:
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
		message, _ := io.ReadAll(r.Body)
		_, _ = w.Write(message)
		return
	case r.URL.Path == "/v1/models":
		_, _ = io.WriteString(w, `{"object":"list","data":[{"id":"llama","object":"model","owned_by":"vllm","max_model_len":131072}]}`)
		return
	case r.URL.Path == "/v2/repository/index":
		_, _ = io.WriteString(w, `[{"name":"llama","version":"1","state":"READY"}]`)
		return
	case r.UserAgent() != "bench":
		_, _ = io.WriteString(w, `{"name":"llama","versions":["1"],"backend":"vllm"}`)
		return
	}
	_, _ = io.Copy(io.Discard, r.Body)
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }()
	buffer := make([]byte, 128<<10)
	for err == nil {
		_, err = exchangeMessages(conn, s.response, buffer, "POST ", s.requestEnd)
	}
}

// listen serves one port of the pod until the test ends.
func (s *shape) listen(tb testing.TB) netip.AddrPort {
	tb.Helper()
	server := httptest.NewUnstartedServer(s)
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	tb.Cleanup(server.Close)
	return netip.MustParseAddrPort(server.Listener.Addr().String())
}

func (s *shape) startAgent(tb testing.TB) *Agent {
	tb.Helper()
	pod := core.Pod{ID: "pod", HTTP: s.listen(tb), GRPC: s.listen(tb), OpenAI: s.listen(tb), Models: []core.PodModel{{Name: "llama", Slots: podSlots}}}
	source, err := discovery.NewStatic([]core.Pod{pod})
	if err != nil {
		tb.Fatal(err)
	}
	o := DefaultOptions()
	o.Region = "bench"
	o.Standalone = true
	o.Listen = []string{"127.0.0.1:0"}
	o.Admin.Listen = ""
	o.Linger = 0
	o.Models = []Model{{Name: "llama"}}
	o.resumes(tb) // with a profile, the agent counts the tokens
	o.Sources = []discovery.Source{source}
	o.Registry = prometheus.NewRegistry()
	if s.keyed {
		o.Keys = ringWith(tb, keyring.Key{ID: "bench", Limits: quota.Limits{RequestsPerMinute: 1e9, TokensPerMinute: 1e12}})
		o.Usage.File = filepath.Join(tb.TempDir(), "usage.jsonl")
	}
	a, err := New(o)
	if err != nil {
		tb.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- a.Run(ctx) }()
	tb.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			tb.Errorf("the agent ended with %v", err)
		}
	})
	rhumbtest.Eventually(tb, testTimeout, func() bool { return a.checkReadiness() == nil }, "the agent is ready")
	return a
}
