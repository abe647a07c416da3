package rpc

import (
	"context"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// errShared is Triton's error for shared memory requests under --allow-client-shm=false.
var errShared = executor.Unsupported("Client shared memory is disabled. Start the server with '--allow-client-shm=true' to enable.")

// SystemSharedMemoryStatus returns an empty list.
func (s *Server) SystemSharedMemoryStatus(context.Context, *pb.SystemSharedMemoryStatusRequest) (*pb.SystemSharedMemoryStatusResponse, error) {
	return new(pb.SystemSharedMemoryStatusResponse), nil
}

// SystemSharedMemoryRegister always fails: shared memory is disabled.
func (s *Server) SystemSharedMemoryRegister(context.Context, *pb.SystemSharedMemoryRegisterRequest) (*pb.SystemSharedMemoryRegisterResponse, error) {
	return nil, statusError(errShared)
}

// SystemSharedMemoryUnregister always fails: shared memory is disabled.
func (s *Server) SystemSharedMemoryUnregister(context.Context, *pb.SystemSharedMemoryUnregisterRequest) (*pb.SystemSharedMemoryUnregisterResponse, error) {
	return nil, statusError(errShared)
}

// CudaSharedMemoryStatus returns an empty list.
func (s *Server) CudaSharedMemoryStatus(context.Context, *pb.CudaSharedMemoryStatusRequest) (*pb.CudaSharedMemoryStatusResponse, error) {
	return new(pb.CudaSharedMemoryStatusResponse), nil
}

// CudaSharedMemoryRegister always fails: shared memory is disabled.
func (s *Server) CudaSharedMemoryRegister(context.Context, *pb.CudaSharedMemoryRegisterRequest) (*pb.CudaSharedMemoryRegisterResponse, error) {
	return nil, statusError(errShared)
}

// CudaSharedMemoryUnregister always fails: shared memory is disabled.
func (s *Server) CudaSharedMemoryUnregister(context.Context, *pb.CudaSharedMemoryUnregisterRequest) (*pb.CudaSharedMemoryUnregisterResponse, error) {
	return nil, statusError(errShared)
}
