package rpc

import (
	"context"

	pb "github.com/rhumb-lb/rhumb/regions/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/triton/tritontest/core"
)

// errShared is how a server refuses regions of shared memory
// (--allow-client-shm=false).
var errShared = core.Unsupported("Client shared memory is disabled. Start the server with '--allow-client-shm=true' to enable.")

// SystemSharedMemoryStatus lists no regions.
func (s *Server) SystemSharedMemoryStatus(context.Context, *pb.SystemSharedMemoryStatusRequest) (*pb.SystemSharedMemoryStatusResponse, error) {
	return new(pb.SystemSharedMemoryStatusResponse), nil
}

// SystemSharedMemoryRegister refuses.
func (s *Server) SystemSharedMemoryRegister(context.Context, *pb.SystemSharedMemoryRegisterRequest) (*pb.SystemSharedMemoryRegisterResponse, error) {
	return nil, failure(errShared)
}

// SystemSharedMemoryUnregister refuses.
func (s *Server) SystemSharedMemoryUnregister(context.Context, *pb.SystemSharedMemoryUnregisterRequest) (*pb.SystemSharedMemoryUnregisterResponse, error) {
	return nil, failure(errShared)
}

// CudaSharedMemoryStatus lists no regions.
func (s *Server) CudaSharedMemoryStatus(context.Context, *pb.CudaSharedMemoryStatusRequest) (*pb.CudaSharedMemoryStatusResponse, error) {
	return new(pb.CudaSharedMemoryStatusResponse), nil
}

// CudaSharedMemoryRegister refuses.
func (s *Server) CudaSharedMemoryRegister(context.Context, *pb.CudaSharedMemoryRegisterRequest) (*pb.CudaSharedMemoryRegisterResponse, error) {
	return nil, failure(errShared)
}

// CudaSharedMemoryUnregister refuses.
func (s *Server) CudaSharedMemoryUnregister(context.Context, *pb.CudaSharedMemoryUnregisterRequest) (*pb.CudaSharedMemoryUnregisterResponse, error) {
	return nil, failure(errShared)
}
