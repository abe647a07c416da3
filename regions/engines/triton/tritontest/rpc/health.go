package rpc

import (
	"context"

	"google.golang.org/grpc/health/grpc_health_v1"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// healthServer implements the Check method of the gRPC health service and
// ignores the service name. Watch is unimplemented.
type healthServer struct {
	grpc_health_v1.UnimplementedHealthServer
	core *executor.Server
}

// Check reports whether the server is ready.
func (h healthServer) Check(context.Context, *grpc_health_v1.HealthCheckRequest) (*grpc_health_v1.HealthCheckResponse, error) {
	if h.core.Exiting() {
		return nil, statusError(errExiting)
	}
	state := grpc_health_v1.HealthCheckResponse_NOT_SERVING
	if h.core.Ready() {
		state = grpc_health_v1.HealthCheckResponse_SERVING
	}
	return &grpc_health_v1.HealthCheckResponse{Status: state}, nil
}

var errExiting = executor.Unavailable("Server exiting")

// ServerLive reports the server as live, or fails if the core is exiting.
func (s *Server) ServerLive(context.Context, *pb.ServerLiveRequest) (*pb.ServerLiveResponse, error) {
	if s.core.Exiting() {
		return nil, statusError(errExiting)
	}
	return &pb.ServerLiveResponse{Live: true}, nil
}

// ServerReady reports whether all models are ready.
func (s *Server) ServerReady(context.Context, *pb.ServerReadyRequest) (*pb.ServerReadyResponse, error) {
	if s.core.Exiting() {
		return nil, statusError(errExiting)
	}
	return &pb.ServerReadyResponse{Ready: s.core.Ready()}, nil
}

// ModelReady reports whether a model's backend is healthy. It fails if the model is not loaded.
func (s *Server) ModelReady(_ context.Context, r *pb.ModelReadyRequest) (*pb.ModelReadyResponse, error) {
	if _, err := s.core.Lookup(r.Name, r.Version); err != nil {
		return nil, statusError(err)
	}
	if err := s.core.Serving(); err != nil {
		return nil, statusError(err)
	}
	return &pb.ModelReadyResponse{Ready: s.core.ModelReady(r.Name, r.Version) == nil}, nil
}
