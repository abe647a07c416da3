package rpc

import (
	"context"
	"strconv"
	"time"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// ModelStatistics returns request statistics for one model or for all ready models.
func (s *Server) ModelStatistics(_ context.Context, r *pb.ModelStatisticsRequest) (*pb.ModelStatisticsResponse, error) {
	if err := s.core.Serving(); err != nil {
		return nil, statusError(err)
	}
	out := new(pb.ModelStatisticsResponse)
	for _, e := range s.core.Loaded() {
		if r.Name != "" && r.Name != e.Model.Name {
			continue
		}
		if r.Version != "" && r.Version != strconv.Itoa(e.Model.Version) {
			return nil, statusError(executor.Invalid("requested model version is not available for model '%s'", r.Name))
		}
		out.ModelStats = append(out.ModelStats, statistics(e.Model, e.Engine.Gauges()))
	}
	if r.Name != "" && len(out.ModelStats) == 0 {
		return nil, statusError(executor.Invalid("requested model '%s' is not available", r.Name))
	}
	return out, nil
}

func statistics(m executor.Model, g executor.Gauges) *pb.ModelStatistics {
	duration := func(count int64, d time.Duration) *pb.StatisticDuration {
		return &pb.StatisticDuration{Count: uint64(count), Ns: uint64(d.Nanoseconds())}
	}
	var failed int64
	for _, n := range g.Failures {
		failed += n
	}
	out := &pb.ModelStatistics{
		Name: m.Name, Version: strconv.Itoa(m.Version), InferenceCount: uint64(g.Success), ExecutionCount: uint64(g.Success),
		InferenceStats: &pb.InferStatistics{
			Success: duration(g.Success, g.Request), Fail: duration(failed, 0), Queue: duration(g.Success, g.Queue),
			ComputeInput: duration(g.Success, 0), ComputeInfer: duration(g.Success, g.Infer), ComputeOutput: duration(g.Success, 0),
			CacheHit: duration(0, 0), CacheMiss: duration(0, 0),
		},
	}
	if !g.Last.IsZero() {
		out.LastInference = uint64(g.Last.UnixMilli())
	}
	return out
}
