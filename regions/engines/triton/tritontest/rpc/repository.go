package rpc

import (
	"context"
	"strconv"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// RepositoryIndex lists the models of the repository.
func (s *Server) RepositoryIndex(_ context.Context, r *pb.RepositoryIndexRequest) (*pb.RepositoryIndexResponse, error) {
	if err := s.core.Serving(); err != nil {
		return nil, statusError(err)
	}
	out := new(pb.RepositoryIndexResponse)
	for _, row := range s.core.Index(r.Ready) {
		m := &pb.RepositoryIndexResponse_ModelIndex{Name: row.Name, State: string(row.State), Reason: row.Reason}
		if row.Version > 0 {
			m.Version = strconv.Itoa(row.Version)
		}
		out.Models = append(out.Models, m)
	}
	return out, nil
}

// RepositoryModelLoad loads a model and blocks until it is ready.
func (s *Server) RepositoryModelLoad(_ context.Context, r *pb.RepositoryModelLoadRequest) (*pb.RepositoryModelLoadResponse, error) {
	if err := s.control(r.RepositoryName, r.ModelName, s.load); err != nil {
		return nil, statusError(err)
	}
	return new(pb.RepositoryModelLoadResponse), nil
}

// RepositoryModelUnload unloads a model. In-flight requests finish.
func (s *Server) RepositoryModelUnload(_ context.Context, r *pb.RepositoryModelUnloadRequest) (*pb.RepositoryModelUnloadResponse, error) {
	if err := s.control(r.RepositoryName, r.ModelName, s.core.Unload); err != nil {
		return nil, statusError(err)
	}
	return new(pb.RepositoryModelUnloadResponse), nil
}

// control loads or unloads a model with do, unless the server refuses that.
func (s *Server) control(repository, model string, do func(string) *executor.Error) *executor.Error {
	if err := s.core.Serving(); err != nil {
		return err
	}
	if repository != "" {
		return executor.Unsupported("'repository_name' specification is not supported")
	}
	return do(model)
}
