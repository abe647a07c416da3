package agent

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

func TestSharedStateIsRefusedInCalls(t *testing.T) {
	for _, size := range []int{1, 100 << 10} {
		inVirtualTime(t, func(m *members) {
			m.count = 1
			o, pods := m.options("eu-west", "llama")
			o.Keys, o.Standalone = ringOf(m.t, "red"), true
			s, call := m.start(o, pods), streamRequest("llama", "second", "hi", 1)
			call.Inputs = append(call.Inputs, &pb.ModelInferRequest_InferInputTensor{
				Name: "prompt_table_extra_ids", Datatype: "UINT64", Shape: []int64{int64(size)}, Contents: &pb.InferTensorContents{Uint64Contents: make([]uint64, size)},
			})
			o.Keys = ringOf(m.t, "red", "blue")
			checkSecondRequest(m.t, s.streamAs(tokenOf("red")), func() error { return s.Reload(o) }, call, "agent.allow_controls")

			_, unary := s.grpcClient(nil).ModelInfer(metadata.AppendToOutgoingContext(m.t.Context(), "x-api-key", tokenOf("red")), call)
			stream := s.streamAs(tokenOf("red"))
			_ = stream.Send(call)
			_, _, first := readToEnd(stream)
			for _, err := range []error{unary, first} {
				if status.Code(err) != codes.PermissionDenied || !strings.Contains(err.Error(), "agent.allow_controls") {
					m.t.Errorf("a tensor of %d IDs got %v", size, err)
				}
			}
		})
	}
}
