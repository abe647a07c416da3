// Package rpc is the gRPC frontend of a simulated Triton server. It serves
// inference.GRPCInferenceService and grpc.health.v1.Health/Check, without reflection, and
// follows Triton's keepalive policy and shutdown behavior.
package rpc

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	_ "google.golang.org/grpc/encoding/gzip" // Triton clients may use gzip
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/socket"
)

// minPing is Triton's http2_min_recv_ping_interval_without_data. A client that
// pings more often while receiving no data gets GOAWAY "too_many_pings" the
// third time it does so.
const minPing = 300 * time.Second

// Server serves the gRPC API for one run of a pod.
type Server struct {
	inferencepb.UnimplementedGRPCInferenceServiceServer

	core     *executor.Server
	load     func(model string) *executor.Error // continues after the client disconnects
	pass     func() bool                        // blocks while the pod hangs; false if the pod stops
	grpc     *grpc.Server
	draining atomic.Bool
	streams  atomic.Int64   // RPCs in flight
	wg       sync.WaitGroup // stream readers and the drain goroutine
}

// New returns a server whose background work stops when lifetime is canceled. Nothing runs until
// Serve is called.
func New(lifetime context.Context, c *executor.Server) *Server {
	s := &Server{
		core: c,
		load: func(model string) *executor.Error { return c.Load(lifetime, model) },
		pass: func() bool { return c.Pass(lifetime) },
	}
	s.grpc = grpc.NewServer(
		grpc.Creds(handshake{insecure.NewCredentials(), s}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPing}),
		grpc.MaxRecvMsgSize(math.MaxInt32), grpc.MaxSendMsgSize(math.MaxInt32), // Triton's limits
		grpc.WaitForHandlers(true),
		grpc.UnaryInterceptor(s.unary), grpc.StreamInterceptor(s.stream),
	)
	inferencepb.RegisterGRPCInferenceServiceServer(s.grpc, s)
	grpc_health_v1.RegisterHealthServer(s.grpc, healthServer{core: c})
	return s
}

// unary and stream are interceptors that count RPCs and block them while the pod hangs.
func (s *Server) unary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	s.streams.Add(1)
	defer s.streams.Add(-1)
	if !s.core.Pass(ctx) {
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	return next(ctx, req)
}

func (s *Server) stream(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	s.streams.Add(1)
	defer s.streams.Add(-1)
	if !s.core.Pass(ss.Context()) {
		return status.FromContextError(ss.Context().Err()).Err()
	}
	return next(srv, ss)
}

// Serve serves until Stop or the end of a drain.
func (s *Server) Serve(ln *socket.Listener) error {
	err := s.grpc.Serve(multiplexed{ln})
	if errors.Is(err, grpc.ErrServerStopped) {
		return nil
	}
	return err
}

// Drain sends GOAWAY to all clients and rejects new requests. It blocks until in-flight RPCs
// finish or ctx is canceled.
func (s *Server) Drain(ctx context.Context) {
	s.draining.Store(true)
	done := make(chan struct{})
	s.wg.Go(func() {
		s.grpc.GracefulStop()
		close(done)
	})
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// Streams returns the number of RPCs in flight.
func (s *Server) Streams() int { return int(s.streams.Load()) }

// Stop aborts the remaining RPCs and waits for all goroutines to exit.
func (s *Server) Stop() {
	s.grpc.Stop()
	s.wg.Wait()
}

// statusError converts a Triton error to a gRPC status.
func statusError(err *executor.Error) error {
	return status.Error(cmp.Or(statusCodes[err.Status], codes.InvalidArgument), err.Text)
}

var statusCodes = map[int]codes.Code{
	http.StatusInternalServerError: codes.Internal,
	http.StatusNotFound:            codes.NotFound,
	http.StatusServiceUnavailable:  codes.Unavailable,
	http.StatusNotImplemented:      codes.Unimplemented,
}
