package rpc

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// The finalResponse parameter marks the last response to a request. A client sets emptyFinal to
// get that mark even if it takes an extra, empty response.
const (
	finalResponse = "triton_final_response"
	emptyFinal    = "triton_enable_empty_final_response"
)

// errClosed stops the remaining requests of a stream that was closed by an error.
var errClosed = errors.New("stream is closed")

// inferStream is the state of one ModelStreamInfer call.
type inferStream struct {
	server *Server
	stream grpc.BidiStreamingServer[pb.ModelInferRequest, pb.ModelStreamInferResponse]
	strict bool           // set by the triton_grpc_error header: the first failure closes the stream
	wg     sync.WaitGroup // requests in flight
	order  chan struct{}  // closed when the latest request for a coupled model has finished

	mu     sync.Mutex // guards failed and serializes sends
	failed *executor.Error
}

// ModelStreamInfer serves multiple requests on one stream. Responses of
// decoupled (streaming) models may interleave; those of other models are sent
// in request order. It returns once the client has half-closed and all requests
// have finished.
func (s *Server) ModelStreamInfer(stream grpc.BidiStreamingServer[pb.ModelInferRequest, pb.ModelStreamInferResponse]) error {
	ctx, cancel := context.WithCancel(stream.Context())
	x := &inferStream{server: s, stream: stream, order: make(chan struct{})}
	close(x.order)
	values := metadata.ValueFromIncomingContext(ctx, "triton_grpc_error")
	x.strict = len(values) > 0 && values[0] == "true"
	requests := make(chan *pb.ModelInferRequest)
	var recvErr error // set by the reader; valid once requests is closed
	s.wg.Go(func() {
		defer close(requests)
		for {
			r, err := stream.Recv()
			if err != nil {
				recvErr = err
				return
			}
			select {
			case requests <- r:
			case <-ctx.Done():
				recvErr = ctx.Err()
				return
			}
		}
	})
	err := x.serve(ctx, requests, cancel)
	if err == nil && !errors.Is(recvErr, io.EOF) {
		cancel() // the client disconnected
		err = recvErr
	}
	x.wg.Wait()
	cancel()
	if x.failed != nil {
		return statusError(x.failed)
	}
	return err
}

// serve dispatches requests until the channel is closed or ctx is canceled.
func (x *inferStream) serve(ctx context.Context, requests <-chan *pb.ModelInferRequest, cancel context.CancelFunc) error {
	for {
		select {
		case r, more := <-requests:
			if !more {
				return nil
			}
			x.begin(ctx, r, cancel)
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
	}
}

// begin serves one request in a new goroutine.
func (x *inferStream) begin(ctx context.Context, r *pb.ModelInferRequest, cancel context.CancelFunc) {
	eng, q, err := x.server.admit(r)
	if err != nil {
		_ = x.send(rejection(r, err)) // fails only if the stream is closed
		return
	}
	a := &streamResponder{inferStream: x, request: r, gone: ctx.Done(), cancel: cancel}
	if eng.Model().Coupled {
		a.previousDone = x.order
		x.order = make(chan struct{})
		a.done = x.order
	}
	x.wg.Go(func() {
		if a.done != nil {
			defer close(a.done)
		}
		x.server.run(ctx, connOf(ctx), eng, q, !eng.Model().Coupled, func(j *executor.Job) executor.Answer {
			a.job = j
			return a
		})
	})
}

// rejection returns the error response for a request that never reached its model. Only the ID
// identifies the request.
func rejection(r *pb.ModelInferRequest, err *executor.Error) *pb.ModelStreamInferResponse {
	return &pb.ModelStreamInferResponse{ErrorMessage: err.Text, InferResponse: &pb.ModelInferResponse{Id: r.Id}}
}

// send sends one response under the lock, because gRPC forbids concurrent sends on a stream.
func (x *inferStream) send(r *pb.ModelStreamInferResponse) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.failed != nil {
		return errClosed
	}
	return x.stream.Send(r)
}

// streamResponder writes the responses to one request of a stream.
type streamResponder struct {
	inferStream  *inferStream
	request      *pb.ModelInferRequest
	gone         <-chan struct{} // closed with the stream
	cancel       context.CancelFunc
	job          *executor.Job
	previousDone <-chan struct{} // coupled models only: closed when the previous request has finished
	done         chan struct{}
	ended        bool // a response carried the final flag
}

// Events reports whether the model is decoupled, and so may send several
// responses.
func (a *streamResponder) Events() bool { return a.previousDone == nil }

// Send sends one response. vLLM and non-streaming (coupled) models flag their
// last response as final; a streaming TensorRT-LLM ensemble does not.
func (a *streamResponder) Send(m executor.Model, q executor.Request, s executor.Step) error {
	a.ended = s.Last() && (m.Flavour == executor.VLLM || m.Coupled)
	return a.write(&pb.ModelStreamInferResponse{InferResponse: encode(m, q, s)}, a.ended)
}

func (a *streamResponder) write(r *pb.ModelStreamInferResponse, final bool) error {
	if a.previousDone != nil {
		select {
		case <-a.previousDone:
		case <-a.gone:
			return errClosed
		}
	}
	if r.InferResponse.Parameters == nil {
		r.InferResponse.Parameters = make(map[string]*pb.InferParameter)
	}
	r.InferResponse.Parameters[finalResponse] = &pb.InferParameter{ParameterChoice: &pb.InferParameter_BoolParam{BoolParam: final}}
	if err := a.inferStream.send(r); err != nil {
		return err
	}
	a.job.Wrote(messagePrefixSize + proto.Size(r))
	return nil
}

// Finish ends the request. An error is sent in-band, leaving the stream open, unless the client set
// the triton_grpc_error header. On success, Finish sends an empty final response if the client
// enabled it and no response was flagged as final.
func (a *streamResponder) Finish(err *executor.Error) executor.End {
	r := a.request
	empty := &pb.ModelInferResponse{Id: r.Id, ModelName: r.ModelName, ModelVersion: r.ModelVersion}
	switch {
	case err != nil && err.Early:
		m := rejection(r, err)
		if a.inferStream.send(m) != nil {
			return executor.Running
		}
		a.job.Wrote(messagePrefixSize + proto.Size(m))
		return executor.Failed
	case err != nil && a.inferStream.strict:
		a.inferStream.close(err, a.cancel)
		a.job.Wrote(len(err.Text))
		return executor.Failed
	case err != nil:
		if a.write(&pb.ModelStreamInferResponse{ErrorMessage: err.Text, InferResponse: empty}, true) != nil {
			return executor.Running
		}
		return executor.Failed
	case !a.ended && r.Parameters[emptyFinal].GetBoolParam():
		if a.write(&pb.ModelStreamInferResponse{InferResponse: empty}, true) != nil {
			return executor.Running
		}
	}
	return executor.Completed
}

// close ends the stream with the status of its first failure.
func (x *inferStream) close(err *executor.Error, cancel context.CancelFunc) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.failed = cmp.Or(x.failed, err)
	cancel()
}
