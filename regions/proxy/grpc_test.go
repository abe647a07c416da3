package proxy_test

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
)

// callPods starts simulated pods that speak gRPC.
func callPods(t *testing.T, n int) (pods []*tritontest.Pod, addrs []string) {
	t.Helper()
	model := tritontest.DefaultModel("llama")
	model.InterToken, model.BatchPenalty = 5*time.Millisecond, 0
	for range n {
		o := tritontest.DefaultOptions()
		o.Models, o.MetricsAddr, o.GRPCAddr = []tritontest.Model{model}, "", "127.0.0.1:0"
		pod := tritontest.New(o)
		if err := pod.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pod.Close)
		pods, addrs = append(pods, pod), append(addrs, pod.GRPCAddr())
	}
	return pods, addrs
}

// grpcClient returns a gRPC client of the gateway.
func (g *rig) grpcClient(t *testing.T) inferencepb.GRPCInferenceServiceClient {
	t.Helper()
	return inferencepb.NewGRPCInferenceServiceClient(g.conn(t))
}

func (g *rig) conn(t *testing.T) *grpc.ClientConn {
	t.Helper()
	dial := func(ctx context.Context, addr string) (net.Conn, error) { return dialer(g.tb)(ctx, "tcp", addr) }
	conn, err := grpc.NewClient("passthrough:"+g.addr, grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// generation asks for tokens.
func generation(id string, tokens int64) *inferencepb.ModelInferRequest {
	return &inferencepb.ModelInferRequest{
		ModelName: "llama", Id: id,
		Inputs: []*inferencepb.ModelInferRequest_InferInputTensor{
			{Name: "text_input", Datatype: "BYTES", Shape: []int64{1}, Contents: &inferencepb.InferTensorContents{BytesContents: [][]byte{[]byte("hi")}}},
			{Name: "stream", Datatype: "BOOL", Shape: []int64{1}, Contents: &inferencepb.InferTensorContents{BoolContents: []bool{true}}},
		},
		Parameters: map[string]*inferencepb.InferParameter{
			"max_tokens": {ParameterChoice: &inferencepb.InferParameter_Int64Param{Int64Param: tokens}},
		},
	}
}

// TestCalls checks that gRPC requests and responses pass unchanged.
func TestCalls(t *testing.T) {
	_, addrs := callPods(t, 1)
	g := newRig(t, nil, addrs...)
	client := g.grpcClient(t)
	rhumbtest.Eventually(t, patience, func() bool {
		ready, err := client.ModelReady(t.Context(), &inferencepb.ModelReadyRequest{Name: "llama"})
		return err == nil && ready.GetReady()
	}, "the model is ready")
	ctx := metadata.AppendToOutgoingContext(t.Context(), "x-two", "1", "x-two", "2", "x-bin-bin", string([]byte{0, 255, 7}))
	if m, err := client.ModelMetadata(ctx, &inferencepb.ModelMetadataRequest{Name: "llama"}); err != nil || m.GetName() != "llama" {
		t.Errorf("%v, %v", m, err)
	}
	// A decoupled model rejects unary calls.
	if _, err := client.ModelInfer(ctx, generation("1", 3)); status.Code(err) != codes.Unimplemented {
		t.Errorf("ModelInfer: %v, want UNIMPLEMENTED", err)
	}
	stream, err := client.ModelStreamInfer(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"one", "two"} { // the second after the first's answers
		if err := stream.Send(generation(id, 3)); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			res, err := stream.Recv()
			if err != nil || res.GetErrorMessage() != "" || res.GetInferResponse().GetId() != id {
				t.Fatalf("%v, %v", res, err)
			}
		}
	}
	if err := stream.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if res, err := stream.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("after the half-close: %v, %v", res, err)
	}
	g.ended(core.EndServed, 4)
}

// TestInterruptedGRPCReturnsError checks that an interrupted stream ends with an error status.
func TestInterruptedGRPCReturnsError(t *testing.T) {
	pods, addrs := callPods(t, 1)
	g := newRig(t, nil, addrs...)
	stream, err := g.grpcClient(t).ModelStreamInfer(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.Send(generation("1", 10_000)); err != nil {
		t.Fatal(err)
	}
	if res, err := stream.Recv(); err != nil || res.GetErrorMessage() != "" {
		t.Fatalf("%v, %v", res, err)
	}
	pods[0].Crash()
	for err == nil {
		_, err = stream.Recv()
	}
	if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "stream_interrupted") {
		t.Errorf("it ended with %v, want UNAVAILABLE and stream_interrupted", err)
	}
	g.ended(core.EndPodLost, 1)
}

// TestGRPCToUnreachablePod checks that an unreachable pod yields a gRPC status.
func TestGRPCToUnreachablePod(t *testing.T) {
	g := newRig(t, nil, refusingAddr(t), refusingAddr(t))
	_, err := g.grpcClient(t).ModelInfer(t.Context(), generation("1", 1))
	if status.Code(err) != codes.Unavailable {
		t.Errorf("%v, want UNAVAILABLE", err)
	}
}

// TestACancelledCallStopsThePod checks that cancellation reaches the pod, and logs the delay.
func TestACancelledCallStopsThePod(t *testing.T) {
	pods, addrs := callPods(t, 1)
	g := newRig(t, nil, addrs...)
	ctx, leave := context.WithCancel(t.Context())
	stream, err := g.grpcClient(t).ModelStreamInfer(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.Send(generation("1", 100_000)); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); err != nil {
		t.Fatal(err)
	}
	left := time.Now()
	leave()
	rhumbtest.Eventually(t, patience, func() bool {
		for _, r := range pods[0].Requests() {
			if r.End == tritontest.Canceled {
				return true
			}
		}
		return false
	}, "the pod has stopped")
	t.Logf("cancellation reached the pod within %v", time.Since(left))
	g.ended(core.EndClientGone, 1)
}
