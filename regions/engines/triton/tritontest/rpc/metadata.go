package rpc

import (
	"cmp"
	"context"
	"strconv"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// ServerMetadata returns the server's name, version and extensions.
func (s *Server) ServerMetadata(context.Context, *pb.ServerMetadataRequest) (*pb.ServerMetadataResponse, error) {
	return &pb.ServerMetadataResponse{Name: executor.ServerName, Version: executor.ServerVersion, Extensions: executor.Extensions}, nil
}

// ModelMetadata lists the tensors of a model.
func (s *Server) ModelMetadata(_ context.Context, r *pb.ModelMetadataRequest) (*pb.ModelMetadataResponse, error) {
	m, err := s.model(r.Name, r.Version)
	if err != nil {
		return nil, statusError(err)
	}
	out := &pb.ModelMetadataResponse{Name: m.Name, Versions: []string{strconv.Itoa(m.Version)}, Platform: m.Platform()}
	list := func(all []executor.Tensor) (rows []*pb.ModelMetadataResponse_TensorMetadata) {
		for _, t := range all {
			rows = append(rows, &pb.ModelMetadataResponse_TensorMetadata{Name: t.Name, Datatype: t.Datatype, Shape: []int64{int64(t.Shape)}})
		}
		return rows
	}
	out.Inputs, out.Outputs = list(m.Inputs()), list(m.Outputs())
	return out, nil
}

func (s *Server) model(name, version string) (executor.Model, *executor.Error) {
	if err := s.core.Serving(); err != nil {
		return executor.Model{}, err
	}
	eng, err := s.core.Lookup(name, version)
	if err != nil {
		return executor.Model{}, err
	}
	return eng.Model(), nil
}

// ModelConfig returns the simulated subset of a model's configuration.
func (s *Server) ModelConfig(_ context.Context, r *pb.ModelConfigRequest) (*pb.ModelConfigResponse, error) {
	m, err := s.model(r.Name, r.Version)
	if err != nil {
		return nil, statusError(err)
	}
	c := &pb.ModelConfig{
		Name:                   m.Name,
		VersionPolicy:          &pb.ModelVersionPolicy{PolicyChoice: &pb.ModelVersionPolicy_Latest_{Latest: &pb.ModelVersionPolicy_Latest{NumVersions: 1}}},
		ModelTransactionPolicy: &pb.ModelTransactionPolicy{Decoupled: !m.Coupled},
	}
	if m.Flavour == executor.TRTLLM {
		c.Platform = m.Platform()
	} else {
		c.Backend = m.Platform()
	}
	for _, t := range m.Inputs() {
		c.Input = append(c.Input, &pb.ModelInput{Name: t.Name, DataType: datatype(t), Dims: []int64{int64(t.Shape)}, Optional: t.Optional})
	}
	for _, t := range m.Outputs() {
		c.Output = append(c.Output, &pb.ModelOutput{Name: t.Name, DataType: datatype(t), Dims: []int64{int64(t.Shape)}})
	}
	if m.Queues() {
		c.SchedulingChoice = &pb.ModelConfig_DynamicBatching{DynamicBatching: &pb.ModelDynamicBatching{DefaultQueuePolicy: &pb.ModelQueuePolicy{
			DefaultTimeoutMicroseconds: uint64(m.QueueTimeout.Microseconds()), AllowTimeoutOverride: true, MaxQueueSize: uint32(m.QueueLimit),
		}}}
	}
	if m.Checkpoint != "" || m.Flavour == executor.VLLM {
		c.Parameters = map[string]*pb.ModelParameter{"model": {StringValue: cmp.Or(m.Checkpoint, m.Name)}}
	}
	return &pb.ModelConfigResponse{Config: c}, nil
}

// datatype converts a tensor's data type to the model configuration enum.
func datatype(t executor.Tensor) pb.DataType {
	if t.Datatype == "BYTES" {
		return pb.DataType_TYPE_STRING
	}
	return pb.DataType(pb.DataType_value["TYPE_"+t.Datatype])
}
