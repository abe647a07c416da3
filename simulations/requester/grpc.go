package requester

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// grpcRequester sends each request on a new ModelStreamInfer stream.
type grpcRequester struct{ conn *grpc.ClientConn }

// NewGRPC returns a requester that uses one connection.
func NewGRPC(gateway netip.AddrPort, dial DialFunc) (Requester, error) {
	dialTCP := func(ctx context.Context, address string) (net.Conn, error) { return dial(ctx, "tcp", address) }
	conn, err := grpc.NewClient("passthrough:///"+gateway.String(),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(dialTCP))
	if err != nil {
		return nil, err
	}
	return &grpcRequester{conn}, nil
}

func (c *grpcRequester) Close() { _ = c.conn.Close() }

func (c *grpcRequester) Generate(ctx context.Context, q Request) (Response, error) {
	var a Response
	ctx, cancel := context.WithCancel(metadata.NewOutgoingContext(ctx, metadata.New(q.Header)))
	defer cancel()
	// Without a retry buffer, gRPC cannot repeat even a request that the server has refused unread.
	stream, err := inferencepb.NewGRPCInferenceServiceClient(c.conn).ModelStreamInfer(ctx, grpc.MaxRetryRPCBufferSize(0))
	if err != nil {
		return a, err
	}
	if err := errors.Join(stream.Send(newInferRequest(q)), stream.CloseSend()); err != nil && !errors.Is(err, io.EOF) {
		return a, err // io.EOF is ignored here because Recv then returns the actual status
	}
	err = a.readStream(q, stream)
	a.Resumed = len(stream.Trailer().Get(proxy.ResumedHeader)) > 0
	return a, err
}

// newInferRequest builds a streaming inference request.
func newInferRequest(q Request) *inferencepb.ModelInferRequest {
	return &inferencepb.ModelInferRequest{
		ModelName: q.Model, Id: "1",
		Inputs: []*inferencepb.ModelInferRequest_InferInputTensor{
			{Name: "text_input", Datatype: "BYTES", Shape: []int64{1}, Contents: &inferencepb.InferTensorContents{BytesContents: [][]byte{[]byte(q.Prompt)}}},
			{Name: "stream", Datatype: "BOOL", Shape: []int64{1}, Contents: &inferencepb.InferTensorContents{BoolContents: []bool{true}}},
		},
		Parameters: map[string]*inferencepb.InferParameter{
			"max_tokens": {ParameterChoice: &inferencepb.InferParameter_Int64Param{Int64Param: int64(q.Tokens)}},
		},
	}
}

// readStream reads responses to the end of the stream.
func (a *Response) readStream(q Request, stream grpc.BidiStreamingClient[inferencepb.ModelInferRequest, inferencepb.ModelStreamInferResponse]) error {
	for {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if msg := r.GetErrorMessage(); msg != "" {
			return errors.New(msg)
		}
		part, err := textOf(r.GetInferResponse())
		if err != nil {
			return err
		}
		a.addOutput(q, part, false)
	}
}

// lengthPrefix is the size of the length field before each string in a raw BYTES tensor.
const lengthPrefix = 4

// textOf returns the text_output of a response.
func textOf(r *inferencepb.ModelInferResponse) (string, error) {
	for i, out := range r.GetOutputs() {
		switch raw, typed := r.GetRawOutputContents(), out.GetContents().GetBytesContents(); {
		case out.GetName() != "text_output":
		case len(typed) == 1:
			return string(typed[0]), nil
		case i < len(raw) && len(raw[i]) >= lengthPrefix:
			return string(raw[i][lengthPrefix:]), nil
		default:
			return "", fmt.Errorf("text_output must contain exactly one string, got %v", out)
		}
	}
	return "", nil // an empty final response
}
