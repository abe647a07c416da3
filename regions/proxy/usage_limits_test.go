package proxy_test

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

// requireKey makes the rig accept only the given key, and returns its token.
func (g *recordingRig) requireKey(t *testing.T, key keyring.Key) string {
	t.Helper()
	key.ID = "team"
	pepper := []byte(strings.Repeat("p", keyring.HashSize))
	token, key, err := keyring.Make(pepper, key)
	if err != nil {
		t.Fatal(err)
	}
	ring, err := keyring.New(pepper, []keyring.Key{key})
	if err != nil {
		t.Fatal(err)
	}
	g.gateway.SetPolicy(gateway.Policy{Keys: ring})
	return token
}

// TestEachRequestOnAGRPCStreamIsLimited sends six requests of 20 output tokens at once.
func TestEachRequestOnAGRPCStreamIsLimited(t *testing.T) {
	for _, c := range []struct {
		name   string
		key    keyring.Key
		buffer int64
		served int
		reason string
	}{
		{name: "requests", key: keyring.Key{Limits: quota.Limits{RequestsPerMinute: 2}}, served: 2, reason: "limit-requests"},
		{name: "unparsed requests", key: keyring.Key{Limits: quota.Limits{RequestsPerMinute: 2}}, buffer: 8, served: 2, reason: "limit-requests"},
		{name: "rate", key: keyring.Key{Rate: .001, Burst: 3}, served: 3, reason: "too-many-requests"},
		{name: "tokens", key: keyring.Key{Limits: quota.Limits{TokensPerMinute: 40}}, served: 2, reason: "limit-tokens"},
		{name: "requests wait for their turn", key: keyring.Key{Limits: quota.Limits{ConcurrentStreams: 1}}, served: 6},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, addrs := callPods(t, 1)
			g := newRecordingRig(t, "", func(o *options) {
				if withResume(t)(o); c.buffer > 0 {
					o.Limits.Buffer = c.buffer
				}
			}, addrs...)
			stream, err := g.grpcClient(t).ModelStreamInfer(metadata.AppendToOutgoingContext(t.Context(), "x-api-key", g.requireKey(t, c.key)))
			if err != nil {
				t.Fatal(err)
			}
			for n := range 6 {
				_ = stream.Send(generateRequest(fmt.Sprint(n), "one two", 20)) // Recv reports any error
			}
			_ = stream.CloseSend()
			served := map[string]bool{}
			for err == nil {
				m, end := stream.Recv()
				if err = end; err == nil {
					served[m.GetInferResponse().GetId()] = true
				}
			}
			if refused := status.Code(err) == codes.ResourceExhausted; len(served) != c.served || refused != (c.reason != "") {
				t.Errorf("%d requests were served before %v, want %d", len(served), err, c.served)
			}
			last := g.next()
			output := last.Output
			for last.Outcome == usage.Open {
				last = g.next()
				output += last.Output
			}
			if output != int64(20*c.served) || last.Reason != c.reason {
				t.Errorf("%d output tokens were billed, and the reason is %q", output, last.Reason)
			}
		})
	}
}

func TestBackgroundResponseIsBilledOnce(t *testing.T) {
	var state atomic.Value
	g := newRecordingRig(t, engine.VLLM, nil, startPod(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		switch now := state.Load(); {
		case r.Method == http.MethodPost, now == "queued":
			_, _ = io.WriteString(w, `{"id":"resp_1","status":"queued","usage":null}`)
		case now == "lost" || r.URL.Path != "/v1/responses/resp_1":
			http.NotFound(w, r)
		default:
			_, _ = io.WriteString(w, `{"id":"resp_1","status":"completed","usage":{"input_tokens":10,"output_tokens":4000}}`)
		}
	}))
	token := g.requireKey(t, keyring.Key{Limits: quota.Limits{ConcurrentStreams: 1, TokensPerMinute: 4010}})
	start := func(outcome usage.Outcome) usage.Record {
		t.Helper()
		_, _, _ = g.post("/v1/responses", `{"model":"llama","input":"0123456789","max_output_tokens":4000,"background":true}`, "X-Api-Key", token)
		return g.want(outcome, usage.Tokens{})
	}
	state.Store("queued")
	first := start(usage.Served)
	if r := start(usage.Refused); r.Reason != "limit-streams" {
		t.Errorf("a second request was refused for %q", r.Reason)
	}
	state.Store("completed")
	if r := g.want(usage.Open, exact(10, 0, 4000)); r.ID != first.ID || r.Key != "team" {
		t.Errorf("got the record %+v after %+v", r, first)
	}
	// The response's place among the key's streams is released just after its record is written.
	isRefusedForTokens := func() bool { return start(usage.Refused).Reason == "limit-tokens" }
	rhumbtest.Eventually(t, patience, isRefusedForTokens, "a later request is refused for its tokens")

	token = g.requireKey(t, keyring.Key{})
	state.Store("queued")
	start(usage.Served)
	state.Store("lost")
	g.want(usage.Open, estimated(3, 0))

	state.Store("queued")
	start(usage.Served)
	g.gateway.Close()
	g.want(usage.Open, estimated(3, 0))
}

func TestAbandonedResponseIsBilledByItsTime(t *testing.T) {
	var elapsed atomic.Int64
	began, started := time.Now(), make(chan struct{})
	g := newRecordingRig(t, engine.VLLM, func(o *options) {
		o.Now = func() time.Time { return began.Add(time.Duration(elapsed.Load())) }
	}, startPod(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		if r.Header.Get("Test-Pod") == "" {
			elapsed.Add(int64(time.Second))
			_, _ = io.WriteString(w, `{"usage":{"prompt_tokens":3,"completion_tokens":100}}`)
			return
		}
		elapsed.Add(int64(2 * time.Second))
		started <- struct{}{}
		<-r.Context().Done()
	}))
	_, _, _ = g.post("/v1/completions", unaryRequest)
	g.want(usage.Served, exact(3, 0, 100))
	for request, output := range map[string]int64{unaryRequest: 200, streamRequest: 0} {
		conn := g.dial()
		fmt.Fprintf(conn, "POST /v1/completions HTTP/1.1\r\nHost: x\r\nTest-Pod: silent\r\nContent-Length: %d\r\n\r\n%s", len(request), request)
		<-started
		_ = conn.Close()
		g.want(usage.Abandoned, estimated(3, output))
	}
}

// A stream whose requests are relayed unparsed must still learn when they end.
func TestUntrackedRequestsTakeTurns(t *testing.T) {
	_, addrs := callPods(t, 1)
	g := newRecordingRig(t, "", func(o *options) {
		withResume(t)(o)
		o.Limits.Buffer = 8
	}, addrs...)
	token := g.requireKey(t, keyring.Key{Limits: quota.Limits{ConcurrentStreams: 1}})
	stream, err := g.grpcClient(t).ModelStreamInfer(metadata.AppendToOutgoingContext(t.Context(), "x-api-key", token))
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"a", "b", "c"} {
		r := generateRequest(id, "one two", 5)
		r.Parameters["triton_enable_empty_final_response"] = &inferencepb.InferParameter{ParameterChoice: &inferencepb.InferParameter_BoolParam{BoolParam: true}}
		_ = stream.Send(r) // Recv reports any error
	}
	_ = stream.CloseSend()
	var order []string
	for m, err := stream.Recv(); err == nil; m, err = stream.Recv() {
		order = append(order, m.GetInferResponse().GetId())
	}
	if got := strings.Join(slices.Compact(order), ""); got != "abc" {
		t.Errorf("the responses came in the order %s", got)
	}
}
