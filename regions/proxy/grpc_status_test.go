package proxy_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// quotingPod rejects a call that has an input, and quotes its name as Triton does. It answers other calls
// with their ID once hold returns.
type quotingPod struct {
	inferencepb.UnimplementedGRPCInferenceServiceServer
	hold func()
}

func (p quotingPod) ModelInfer(_ context.Context, r *inferencepb.ModelInferRequest) (*inferencepb.ModelInferResponse, error) {
	if len(r.GetInputs()) > 0 {
		return nil, status.Errorf(codes.InvalidArgument, "unexpected inference input '%s'", r.GetInputs()[0].GetName())
	}
	p.hold()
	return &inferencepb.ModelInferResponse{Id: r.GetId()}, nil
}

func (p quotingPod) start(t *testing.T, options ...grpc.ServerOption) string {
	t.Helper()
	l, server := listen(t), grpc.NewServer(append(options, grpc.MaxRecvMsgSize(64<<20))...)
	inferencepb.RegisterGRPCInferenceServiceServer(server, p)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) })
	t.Cleanup(func() {
		server.Stop()
		serving.Wait()
	})
	return l.Addr().String()
}

func (g *rig) wantNoPodFailure(t *testing.T) {
	t.Helper()
	g.waitForRelease()
	text, err := testutil.CollectAndFormat(g.poolReg, expfmt.TypeTextPlain, "rhumb_pool_requests_total")
	if err != nil {
		t.Fatal(err)
	}
	if ends := string(text); strings.Count(ends, "{end=") != strings.Count(ends, `{end="served"`) {
		t.Errorf("not all calls were served:\n%s", ends)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, seen := range g.observed {
		if seen.Kind != core.SawServed {
			t.Errorf("the pod was reported as %v", seen.Kind)
		}
	}
}

func TestLongErrorSparesOtherCalls(t *testing.T) {
	const others = 3
	held, release := make(chan struct{}), make(chan struct{})
	g := newRig(t, nil, quotingPod{hold: func() { held <- struct{}{}; <-release }}.start(t))
	client := g.grpcClient(t)
	var calls sync.WaitGroup
	for range others {
		calls.Go(func() {
			if _, err := client.ModelInfer(t.Context(), &inferencepb.ModelInferRequest{ModelName: "llama"}); err != nil {
				t.Errorf("another call failed: %v", err)
			}
		})
		<-held
	}
	for _, c := range []struct {
		name string
		want codes.Code
	}{
		{strings.Repeat("x", 70_000), codes.InvalidArgument},
		{strings.Repeat("€", 340_000), codes.InvalidArgument}, // the longest on a shared connection
		{strings.Repeat("x", 1<<20), codes.InvalidArgument},
		{strings.Repeat("€", 1<<20), codes.Unknown},
	} {
		_, err := client.ModelInfer(t.Context(), &inferencepb.ModelInferRequest{
			ModelName: "llama", Inputs: []*inferencepb.ModelInferRequest_InferInputTensor{{Name: c.name}},
		})
		got := status.Convert(err)
		if text := got.Message(); got.Code() != c.want || len(text) > 5000 || !utf8.ValidString(text) || strings.Contains(text, "%") {
			t.Errorf("a name of %d bytes: %v with %d bytes, %.80q", len(c.name), got.Code(), len(text), text)
		}
	}
	close(release)
	calls.Wait()
	g.wantNoPodFailure(t)
}

func TestPodsConnectionLimitsFailNoCall(t *testing.T) {
	for name, limit := range map[string]grpc.ServerOption{
		"one stream": grpc.MaxConcurrentStreams(1),
		"short age":  grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: 20 * time.Millisecond}),
	} {
		t.Run(name, func(t *testing.T) {
			g := newRig(t, func(o *options) { o.Admit.MaxWait = patience }, quotingPod{hold: func() {}}.start(t, limit))
			client := g.grpcClient(t)
			var calls sync.WaitGroup
			for range 8 {
				calls.Go(func() {
					for range 50 {
						if _, err := client.ModelInfer(t.Context(), &inferencepb.ModelInferRequest{ModelName: "llama"}); err != nil {
							t.Error(err)
						}
					}
				})
			}
			calls.Wait()
		})
	}
}
