package agent

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

// The messages of BenchmarkInfer. Each ends with inferEnd, so the client and the pod need no parser and allocate nothing.
var (
	inferEnd      = []byte(`"]}]}`)
	inferRequest  = inferMessage("POST /v2/models/llama/infer HTTP/1.1\r\nHost: localhost\r\nUser-Agent: bench", "input")
	inferResponse = inferMessage("HTTP/1.1 200 OK", "output")
)

func inferMessage(head, direction string) []byte {
	const format = `{"%[1]ss":[{"name":"text_%[1]s","shape":[1],"datatype":"BYTES","data":["%s%s`
	body := fmt.Sprintf(format, direction, strings.Repeat("word ", 190), inferEnd)
	return fmt.Appendf(nil, "%s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", head, len(body), body)
}

// BenchmarkInfer sends 1 kB through an agent to a pod and back, over loopback sockets. The allocations are the agent's.
// The time includes the system calls of the client and the pod.
func BenchmarkInfer(b *testing.B) {
	conn, err := new(net.Dialer).DialContext(b.Context(), "tcp", startInferAgent(b).Addrs()[0].String())
	if err != nil {
		b.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	buffer := make([]byte, 4096)
	b.ReportAllocs()
	for b.Loop() {
		response, err := exchangeInfer(conn, inferRequest, buffer)
		if err != nil || !bytes.HasPrefix(response, []byte("HTTP/1.1 200 ")) {
			b.Fatalf("response %q, error %v", response, err)
		}
	}
}

// exchangeInfer sends one message, and reads the next into buffer.
func exchangeInfer(conn net.Conn, message, buffer []byte) ([]byte, error) {
	_, err := conn.Write(message)
	size := 0
	for err == nil && !bytes.HasSuffix(buffer[:size], inferEnd) {
		var n int
		n, err = io.ReadAtLeast(conn, buffer[size:], 1)
		size += n
	}
	return buffer[:size], err
}

// serveInfer is a pod that responds at once. It takes a connection from net/http at the first inference request.
func serveInfer(w http.ResponseWriter, r *http.Request) {
	if !strings.HasSuffix(r.URL.Path, "/infer") {
		_, _ = io.WriteString(w, `{"name":"llama","versions":["1"],"backend":"vllm"}`)
		return
	}
	_, _ = io.Copy(io.Discard, r.Body)
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }()
	buffer := make([]byte, 4096)
	for err == nil {
		_, err = exchangeInfer(conn, inferResponse, buffer)
	}
}

// startInferAgent runs an agent with one ready pod until the benchmark ends.
func startInferAgent(b *testing.B) *Agent {
	b.Helper()
	pod := httptest.NewServer(http.HandlerFunc(serveInfer))
	b.Cleanup(pod.Close)
	source, err := discovery.NewStatic([]core.Pod{{
		ID:     "pod",
		HTTP:   netip.MustParseAddrPort(pod.Listener.Addr().String()),
		Models: []core.PodModel{{Name: "llama", Slots: podSlots}},
	}})
	if err != nil {
		b.Fatal(err)
	}
	o := DefaultOptions()
	o.Region = "bench"
	o.Standalone = true
	o.Listen = []string{"127.0.0.1:0"}
	o.Admin.Listen = ""
	o.Linger = 0
	o.Models = []Model{{Name: "llama"}}
	o.resumes(b) // with a profile, the agent counts the tokens
	o.Sources = []discovery.Source{source}
	o.Registry = prometheus.NewRegistry()
	a, err := New(o)
	if err != nil {
		b.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- a.Run(ctx) }()
	b.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			b.Errorf("the agent ended with %v", err)
		}
	})
	rhumbtest.Eventually(b, testTimeout, func() bool { return a.checkReadiness() == nil }, "the agent is ready")
	return a
}
