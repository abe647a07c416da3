package proxy_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

type grpcStream = grpc.BidiStreamingClient[inferencepb.ModelInferRequest, inferencepb.ModelStreamInferResponse]

// openGRPCStream opens a gRPC stream.
func (g *rig) openGRPCStream(t *testing.T) grpcStream {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	c, err := g.grpcClient(t).ModelStreamInfer(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// responses collects the responses to one request.
type responses struct {
	text  strings.Builder
	parts int
	ended bool
	err   string
}

// readResponses reads until the given requests end, and returns their responses by ID.
func readResponses(c grpcStream, ids ...string) (map[string]*responses, error) {
	all := map[string]*responses{}
	for _, id := range ids {
		all[id] = &responses{}
	}
	for left := len(ids); left > 0; {
		m, err := c.Recv()
		if err != nil {
			return all, err
		}
		one := all[m.GetInferResponse().GetId()]
		if one == nil || one.ended {
			return all, fmt.Errorf("a response out of turn: %v", m)
		}
		one.add(m)
		if one.ended {
			left--
		}
	}
	return all, nil
}

func (o *responses) add(m *inferencepb.ModelStreamInferResponse) {
	o.parts++
	r := m.GetInferResponse()
	for i, out := range r.GetOutputs() {
		if out.GetName() != "text_output" {
			continue
		}
		if raw := r.GetRawOutputContents(); len(raw) > 0 {
			o.text.Write(raw[i][4:])
		} else {
			o.text.Write(out.GetContents().GetBytesContents()[0])
		}
	}
	o.err = m.GetErrorMessage()
	o.ended = o.err != "" || r.GetParameters()["triton_final_response"].GetBoolParam()
}

// generateRequest returns a generation request for a prompt.
func generateRequest(id, prompt string, tokens int64) *inferencepb.ModelInferRequest {
	r := generation(id, tokens)
	r.Inputs[0].Contents.BytesContents[0] = []byte(prompt)
	return r
}

// written returns the text of an uninterrupted generation.
func written(prompt string, tokens int) string {
	return strings.Join(tritontest.Tokens("llama", prompt, tokens), "")
}

// TestGRPCStreamsSurviveCrashes checks that gRPC streams, some with two concurrent requests, get
// the same text despite crashes.
func TestGRPCStreamsSurviveCrashes(t *testing.T) {
	pods, addrs := callPods(t, 4)
	g := newRig(t, withResume(t), addrs...)
	g.setFingerprints(len(pods))
	// Slow the pods that will crash, so that their requests are still running.
	for _, pod := range pods[:2] {
		pod.Slow(20)
	}
	const streams, tokens = 24, 80
	var resumed, begun, exposed atomic.Int64
	var all sync.WaitGroup
	for i := range streams {
		c := g.openGRPCStream(t)
		all.Go(func() {
			prompt, ids := fmt.Sprintf("number %d", i), []string{"one", "two"}[:1+i%2]
			for _, id := range ids {
				if err := c.Send(generateRequest(id, prompt+id, tokens)); err != nil {
					t.Error(err)
				}
			}
			if i%3 == 0 {
				_ = c.CloseSend()
			}
			if h, err := c.Header(); err == nil && slices.ContainsFunc(h.Get(proxy.PodHeader), func(pod string) bool { return pod < "c" }) {
				exposed.Add(1)
			}
			begun.Add(1)
			heard, err := readResponses(c, ids...)
			if err != nil {
				t.Error(err)
			}
			for id, got := range heard {
				if want := written(prompt+id, tokens); got.text.String() != want || got.err != "" {
					t.Errorf("%d %s: got\n%q %s, want\n%q", i, id, got.text.String(), got.err, want)
				}
			}
			_ = c.CloseSend()
			if m, err := c.Recv(); !errors.Is(err, io.EOF) {
				t.Errorf("after the last response: %v, %v", m, err)
			}
			if len(c.Trailer().Get(proxy.ResumedHeader)) > 0 {
				resumed.Add(1)
			}
		})
	}
	rhumbtest.Eventually(t, patience, func() bool { return exposed.Load() >= 6 }, "the first pods stream")
	pods[0].Crash()
	rhumbtest.Eventually(t, patience, func() bool {
		n := g.metric("rhumb_proxy_resumes_total")
		return len(n) > 0 && n[0] >= 3 && begun.Load() == streams // a request lost twice before any output would fail
	}, "some go on, and others are about to")
	pods[1].Crash()
	all.Wait()
	t.Logf("%d of %d streams were resumed", resumed.Load(), streams)
	if resumed.Load() == 0 {
		t.Error("nothing was resumed, so that nothing is shown")
	}
	g.ended(core.EndServed, streams)
}

// TestAnIdleStreamMoves checks that losing a pod between requests is invisible to the client.
func TestAnIdleStreamMoves(t *testing.T) {
	pods, addrs := callPods(t, 2)
	g := newRig(t, withResume(t), addrs...)
	g.setFingerprints(len(pods))
	c := g.openGRPCStream(t)
	for i := range 2 {
		prompt := fmt.Sprint("turn ", i)
		if err := c.Send(generateRequest("same", prompt, 5)); err != nil {
			t.Fatal(err)
		}
		heard, err := readResponses(c, "same")
		if err != nil || heard["same"].text.String() != written(prompt, 5) {
			t.Fatalf("turn %d: %q, %v", i, heard["same"].text.String(), err)
		}
		if i == 0 {
			h, _ := c.Header()
			pods[h.Get(proxy.PodHeader)[0][0]-'a'].Crash()
		}
	}
	if err := c.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Recv(); !errors.Is(err, io.EOF) {
		t.Error(err)
	}
	g.ended(core.EndServed, 1)
}

// TestUnresumableGRPCStream checks the in-band errors and the status of a stream that cannot be
// resumed.
func TestUnresumableGRPCStream(t *testing.T) {
	pods, addrs := callPods(t, 2)
	g := newRig(t, withResume(t), addrs...)
	g.setFingerprints(len(pods))
	c := g.openGRPCStream(t)
	r := generation("seeded", 10_000)
	r.Parameters["seed"] = &inferencepb.InferParameter{ParameterChoice: &inferencepb.InferParameter_Int64Param{Int64Param: 7}}
	if err := c.Send(r); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Recv(); err != nil {
		t.Fatal(err)
	}
	h, _ := c.Header()
	pods[h.Get(proxy.PodHeader)[0][0]-'a'].Crash()
	heard, err := readResponses(c, "seeded")
	if err != nil || !strings.Contains(heard["seeded"].err, "stream_interrupted") {
		t.Errorf("it ended with %+v, %v", heard["seeded"], err)
	}
	if _, err := c.Recv(); status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "stream_interrupted") {
		t.Errorf("the stream ended with %v", err)
	}
	g.ended(core.EndPodLost, 1)
}

// TestAStreamTakesTheSlotsOfItsRequests checks that concurrent requests on a stream respect the
// pod's slots.
func TestAStreamTakesTheSlotsOfItsRequests(t *testing.T) {
	pods, addrs := callPods(t, 1)
	g := newRig(t, withResume(t), addrs...) // 8 slots
	g.setFingerprints(1)
	c := g.openGRPCStream(t)
	var ids []string
	for i := range 40 {
		ids = append(ids, fmt.Sprint(i))
	}
	var sends sync.WaitGroup
	sends.Go(func() {
		for _, id := range ids {
			if err := c.Send(generateRequest(id, "p"+id, 10)); err != nil {
				t.Error(err)
			}
		}
		_ = c.CloseSend()
	})
	most, heard := 0, map[string]*responses{}
	for _, id := range ids {
		heard[id] = &responses{}
	}
	for left := len(ids); left > 0; {
		m, err := c.Recv()
		if err != nil {
			t.Fatal(err)
		}
		for _, load := range g.pool.Loads() {
			most = max(most, int(load.InFlight))
		}
		one := heard[m.GetInferResponse().GetId()]
		if one.add(m); one.ended {
			left--
		}
	}
	sends.Wait()
	for id, got := range heard {
		if want := written("p"+id, 10); got.text.String() != want {
			t.Errorf("%s: got %q, want %q", id, got.text.String(), want)
		}
	}
	// The pod counts a request slightly beyond its last response.
	if peak := pods[0].Stats("llama").Peak; most > 8 || most < 2 || peak > 16 {
		t.Errorf("%d concurrent requests on 8 slots; the pod reports %d", most, peak)
	}
	if _, err := c.Recv(); !errors.Is(err, io.EOF) {
		t.Error(err)
	}
	g.ended(core.EndServed, 1)
	rhumbtest.Eventually(t, patience, func() bool { return len(g.pool.Loads()) == 0 }, "all slots are given back")
}

// TestGRPCStreamThatBeginsWithItsPodsDeath checks that the stream goes on at another pod, and ends with a status.
func TestGRPCStreamThatBeginsWithItsPodsDeath(t *testing.T) {
	var g *rig
	dying := startH2(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = r.Body.Read(make([]byte, 1))
		g.pool.SetChecks(time.Now(), "b", llama, verdict.Checks{Finding: verdict.Passing})
		message, _ := proto.Marshal(&inferencepb.ModelStreamInferResponse{
			ErrorMessage:  "GRPC server is shutting down and has stopped accepting new requests.",
			InferResponse: &inferencepb.ModelInferResponse{Id: "one"},
		})
		w.Header().Set("Content-Type", "application/grpc")
		_, _ = w.Write(append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...))
	})
	_, healthy := callPods(t, 1)
	g = newRig(t, func(o *options) {
		withResume(t)(o)
		o.Check = func(_ context.Context, id core.PodID) {
			if id == "a" {
				g.pool.SetChecks(time.Now(), id, llama, verdict.Checks{Finding: verdict.NotReady})
			}
		}
	}, dying, healthy[0])
	g.setFingerprints(2)
	g.pool.SetChecks(time.Now(), "b", llama, verdict.Checks{Finding: verdict.NotReady}) // until the first pod has the request
	c := g.openGRPCStream(t)
	if err := errors.Join(c.Send(generateRequest("one", "hi", 3)), c.CloseSend()); err != nil {
		t.Fatal(err)
	}
	if heard, err := readResponses(c, "one"); err != nil || heard["one"].text.String() != written("hi", 3) {
		t.Fatalf("got %+v, %v", heard["one"], err)
	}
	if _, err := c.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("the stream ended with %v", err)
	}
}
