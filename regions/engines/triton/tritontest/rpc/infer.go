package rpc

import (
	"cmp"
	"context"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/socket"
)

// messagePrefixSize is the size of gRPC's per-message compression flag and length.
const messagePrefixSize = 5

// admit finds the model of a request and decodes it.
func (s *Server) admit(r *pb.ModelInferRequest) (*executor.Engine, executor.Request, *executor.Error) {
	if s.draining.Load() {
		return nil, executor.Request{}, executor.Unavailable("GRPC server is shutting down and has stopped accepting new requests.")
	}
	eng, err := s.core.Lookup(r.ModelName, r.ModelVersion)
	if err := cmp.Or(err, s.core.Serving()); err != nil {
		return nil, executor.Request{}, err
	}
	q, err := decode(r, eng.Model())
	return eng, q, err
}

// run executes a request and records it in the ledger.
func (s *Server) run(ctx context.Context, c *socket.Conn, eng *executor.Engine, q executor.Request, stream bool, out func(*executor.Job) executor.Answer) {
	j := s.core.Begin(executor.GRPC, eng.Model(), q, stream)
	c.Carry(j)
	j.Ended(s.core.Generate(ctx, eng, j, q, out(j)))
	c.Settle(j)
}

// ModelInfer serves coupled models, which send one response per request. A
// client disconnect cancels the request.
func (s *Server) ModelInfer(ctx context.Context, r *pb.ModelInferRequest) (*pb.ModelInferResponse, error) {
	eng, q, err := s.admit(r)
	if eng != nil && !eng.Model().Coupled {
		err = executor.Unsupported("ModelInfer RPC doesn't support models with decoupled transaction policy")
	}
	if err != nil {
		return nil, statusError(err)
	}
	one := new(unaryResponder)
	s.run(ctx, connOf(ctx), eng, q, false, func(j *executor.Job) executor.Answer {
		one.job = j
		return one
	})
	switch {
	case one.err != nil:
		return nil, statusError(one.err)
	case one.response == nil:
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	return one.response, nil
}

// unaryResponder captures the result of a ModelInfer call.
type unaryResponder struct {
	job      *executor.Job
	response *pb.ModelInferResponse
	err      *executor.Error
}

// Events returns false: the response is not streamed.
func (a *unaryResponder) Events() bool { return false }

// Send stores the response.
func (a *unaryResponder) Send(m executor.Model, q executor.Request, s executor.Step) error {
	a.response = encode(m, q, s)
	a.job.Wrote(messagePrefixSize + proto.Size(a.response))
	return nil
}

// Finish stores err, if any, and returns the outcome.
func (a *unaryResponder) Finish(err *executor.Error) executor.End {
	if err != nil {
		a.err = err
		a.job.Wrote(len(err.Text))
		return executor.Failed
	}
	return executor.Completed
}
