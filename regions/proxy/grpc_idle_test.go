package proxy_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// TestIdleStreamHoldsNoSlot checks that idle gRPC streams hold no slots and remain usable.
func TestIdleStreamHoldsNoSlot(t *testing.T) {
	t.Parallel()
	pods, addrs := callPods(t, 2)
	g := newRig(t, withResume(t), addrs...) // 8 slots each
	g.setFingerprints(len(pods))
	var all []grpcStream
	for range 16 {
		all = append(all, g.openGRPCStream(t))
	}
	for turn := range 3 {
		for i, c := range all {
			prompt := fmt.Sprint(i, " and ", turn)
			if err := c.Send(generateRequest("", prompt, 5)); err != nil {
				t.Fatal(err)
			}
			heard, err := readResponses(c, "")
			if err != nil || heard[""].text.String() != written(prompt, 5) {
				t.Fatalf("%s: %q, %v", prompt, heard[""].text.String(), err)
			}
		}
		rhumbtest.Eventually(t, patience, func() bool { return len(g.pool.Loads()) == 0 }, "no pod has any of them")
		other := g.openGRPCStream(t)
		if err := errors.Join(other.Send(generateRequest("other", "x", 2)), other.CloseSend()); err != nil {
			t.Fatal(err)
		}
		if _, err := readResponses(other, "other"); err != nil {
			t.Error(err)
		}
		if _, err := other.Recv(); !errors.Is(err, io.EOF) {
			t.Error(err)
		}
	}
	for _, c := range all {
		if err := c.CloseSend(); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Recv(); !errors.Is(err, io.EOF) {
			t.Error(err)
		}
	}
	g.ended(core.EndServed, 16+3)
}

// TestARequestWithoutAPod checks that the request fails in-band and the stream stays open.
func TestARequestWithoutAPod(t *testing.T) {
	pods, addrs := callPods(t, 1)
	g := newRig(t, func(o *options) { withResume(t)(o); o.Admit.MaxWait = 100 * time.Millisecond }, addrs...)
	g.setFingerprints(len(pods))
	c := g.openGRPCStream(t)
	for _, finding := range []verdict.Finding{verdict.Passing, verdict.NotReady, verdict.Passing} {
		g.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: finding})
		if err := c.Send(generateRequest("x", "hi", 3)); err != nil {
			t.Fatal(err)
		}
		heard, err := readResponses(c, "x")
		if err != nil {
			t.Fatalf("%v: %v", finding, err)
		}
		if got := heard["x"]; finding == verdict.Passing && (got.err != "" || got.text.String() != written("hi", 3)) ||
			finding == verdict.NotReady && !strings.Contains(got.err, "no pod can take a request") {
			t.Errorf("%v: %q, %q", finding, got.text.String(), got.err)
		}
		rhumbtest.Eventually(t, patience, func() bool { return len(g.pool.Loads()) == 0 }, "the stream rests")
	}
	if err := c.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Recv(); !errors.Is(err, io.EOF) {
		t.Error(err)
	}
}

// roundTrip sends a request and receives its answer.
func roundTrip(t *testing.T, c grpcStream, r *inferencepb.ModelInferRequest) {
	t.Helper()
	if err := c.Send(r); err != nil {
		t.Fatal(err)
	}
	if m, err := c.Recv(); err != nil || m.GetErrorMessage() != "" {
		t.Fatalf("%v, %v", m, err)
	}
}

// TestLargeRequestAfterIdle checks that the whole stream fails if no pod takes a request too
// large to parse.
func TestLargeRequestAfterIdle(t *testing.T) {
	for _, bound := range []int{1024, 0} {
		for _, refuses := range []bool{false, true} {
			p := &recordingPod{}
			g := newRig(t, func(o *options) {
				withResume(t)(o)
				o.Admit.MaxWait, o.Admit.Bound = 100*time.Millisecond, bound
			}, p.start(t))
			c := g.openGRPCStream(t)
			roundTrip(t, c, generateRequest("small", "hi", 3))
			rhumbtest.Eventually(t, patience, func() bool { return len(g.pool.Loads()) == 0 }, "the stream rests")
			if p.refuses.Store(refuses); !refuses {
				g.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.NotReady})
			}
			if err := c.Send(generateRequest("large", strings.Repeat("x", 2<<20), 3)); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Recv(); status.Code(err) != codes.Unavailable {
				t.Errorf("bound %d, refuses %v: %v", bound, refuses, err)
			}
		}
	}
}

// TestASequenceStaysOnItsPod between its requests.
func TestASequenceStaysOnItsPod(t *testing.T) {
	all := []*recordingPod{{}, {}, {}}
	var addrs []string
	for _, p := range all {
		addrs = append(addrs, p.start(t))
	}
	g := newRig(t, withResume(t), addrs...)
	c := g.openGRPCStream(t)
	for i := range 6 {
		r := generateRequest(fmt.Sprint(i), "hi", 3)
		r.Parameters["sequence_id"] = &inferencepb.InferParameter{ParameterChoice: &inferencepb.InferParameter_Int64Param{Int64Param: 42}}
		roundTrip(t, c, r)
		if n := len(g.pool.Loads()); n != 0 {
			t.Errorf("after request %d it holds slots on %d pods", i, n)
		}
	}
	if err := c.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Recv(); !errors.Is(err, io.EOF) {
		t.Error(err)
	}
	for _, p := range all {
		if n := p.requests.Load(); n != 0 && n != 6 {
			t.Errorf("a pod received %d of 6 requests", n)
		}
	}
}

// TestDeadlineDuringIdleRelease covers a deadline that expires while an idle stream releases its
// pod.
func TestDeadlineDuringIdleRelease(t *testing.T) {
	t.Parallel()
	g := newRig(t, func(o *options) {
		withResume(t)(o)
		o.Limits.Total = 20 * time.Millisecond
	}, new(recordingPod).start(t))
	var all sync.WaitGroup
	for range 8 {
		client := g.grpcClient(t)
		all.Go(func() {
			for range 40 {
				c, err := client.ModelStreamInfer(t.Context())
				for err == nil {
					if err = c.Send(generateRequest("x", "hi", 3)); err == nil {
						_, err = c.Recv()
					}
				}
				if errors.Is(err, io.EOF) { // of Send
					_, err = c.Recv()
				}
				if status.Code(err) != codes.DeadlineExceeded {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
}

// TestDrainingPodRejectionsAreRetried checks that a draining pod finishes its requests and that those it
// rejects are retried.
func TestDrainingPodRejectionsAreRetried(t *testing.T) {
	for _, closes := range []bool{false, true} {
		t.Run(fmt.Sprintf("half closed %v", closes), func(t *testing.T) { testStreamRefusesMore(t, closes) })
	}
}

func testStreamRefusesMore(t *testing.T, closes bool) {
	var last atomic.Pointer[recordingPod]
	finish := make(chan struct{})
	all := []*recordingPod{{}, {}}
	var addrs []string
	for _, p := range all {
		p.hears = func(r *inferencepb.ModelInferRequest) *inferencepb.ModelStreamInferResponse {
			switch {
			case r.GetId() == "long":
				last.Store(p)
				<-finish
			case r.GetId() == "late" && last.Load() == p:
				return &inferencepb.ModelStreamInferResponse{
					ErrorMessage: "GRPC server is shutting down and has stopped accepting new requests.", InferResponse: &inferencepb.ModelInferResponse{Id: "late"},
				}
			}
			return nil
		}
		addrs = append(addrs, p.start(t))
	}
	g := newRig(t, withResume(t), addrs...)
	c := g.openGRPCStream(t)
	for _, id := range []string{"long", "late"} {
		if err := c.Send(generateRequest(id, "hi", 3)); err != nil {
			t.Fatal(err)
		}
		rhumbtest.Eventually(t, patience, func() bool { return last.Load() != nil }, "a pod has the first")
	}
	rhumbtest.Eventually(t, patience, func() bool { return len(g.metric("rhumb_proxy_told_errors_total")) > 0 }, "it refuses the second")
	if closes {
		if err := c.CloseSend(); err != nil {
			t.Fatal(err)
		}
	}
	close(finish)
	for _, id := range []string{"long", "late"} {
		if m, err := c.Recv(); err != nil || m.GetErrorMessage() != "" || m.GetInferResponse().GetId() != id {
			t.Fatalf("%s: %v, %v", id, m, err)
		}
	}
	if closes {
		if _, err := c.Recv(); !errors.Is(err, io.EOF) {
			t.Error(err)
		}
	}
	if a, b := all[0].requests.Load(), all[1].requests.Load(); a+b != 3 || a == 0 || b == 0 {
		t.Errorf("the pods received %d and %d requests", a, b)
	}
	rhumbtest.Eventually(t, patience, func() bool { return len(g.pool.Loads()) == 0 }, "all slots are given back")
}

// TestIdleStreamTimeoutAndShutdown checks the idle timeout and shutdown.
func TestIdleStreamTimeoutAndShutdown(t *testing.T) {
	for _, c := range []struct {
		name string
		idle time.Duration
		code codes.Code
		says string
	}{
		{"silent", 200 * time.Millisecond, codes.DeadlineExceeded, "the stream was idle for too long; open a new one"},
		{"stopping", patience, codes.Unavailable, "the gateway is shutting down"},
	} {
		runInVirtualTime(t, c.name, func(t *testing.T) {
			g := newRig(t, func(o *options) {
				withResume(t)(o)
				o.Limits.Idle = c.idle
			}, new(recordingPod).start(t))
			x := g.openGRPCStream(t)
			roundTrip(t, x, generateRequest("x", "hi", 3))
			if c.idle == patience {
				g.proxy.Dismiss()
			}
			if _, err := x.Recv(); status.Code(err) != c.code || !strings.Contains(err.Error(), c.says) {
				t.Error(err)
			}
			g.ended(core.EndServed, 1)
		})
	}
}

// TestADeadPodAtTheNextRequest checks that the request moves to another pod, or fails in-band
// if there is none.
func TestADeadPodAtTheNextRequest(t *testing.T) {
	for _, others := range []int{1, 0} {
		pods, addrs := callPods(t, 1+others)
		g := newRig(t, func(o *options) { withResume(t)(o); o.Admit.MaxWait = 100 * time.Millisecond }, addrs...)
		g.setFingerprints(len(pods))
		c := g.openGRPCStream(t)
		for turn := range 4 {
			if turn == 1 {
				g.waitForRelease() // or the next request would join the first one's call
				pods[0].Crash()
			}
			if err := c.Send(generateRequest("x", "hi", 3)); err != nil {
				t.Fatal(err)
			}
			heard, err := readResponses(c, "x")
			if err != nil {
				t.Fatalf("%d others, turn %d: %v", others, turn, err)
			}
			if got := heard["x"]; (got.err == "") != (turn == 0 || others > 0) || strings.Contains(got.err, "interrupted") {
				t.Errorf("%d others, turn %d: %q, %q", others, turn, got.text.String(), got.err)
			}
		}
	}
}
