package agent

import (
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// TestMalformedMessageEndsStream checks that a malformed message ends a stream as
// a client error, with or without requests in flight.
func TestMalformedMessageEndsStream(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("eu-west", "llama")
	o.resumes(t)
	s := m.start(o, pods)
	for _, tokens := range []int64{1, 10_000} {
		conn, err := grpc.NewClient(s.Addrs()[0].String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		x, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, pb.GRPCInferenceService_ModelStreamInfer_FullMethodName, grpc.ForceCodec(rhumbtest.BytesCodec{}))
		if err != nil {
			t.Fatal(err)
		}
		first, err := proto.Marshal(streamRequest("llama", "1", "hi", tokens))
		var got []byte
		if err := errors.Join(err, x.SendMsg(&first), x.RecvMsg(&got)); err != nil {
			t.Fatal(err)
		}
		bad := []byte("\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xffgarbage")
		for err = x.SendMsg(&bad); err == nil; {
			err = x.RecvMsg(&got)
		}
		if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "not valid protobuf") {
			t.Errorf("%d tokens: %v", tokens, err)
		}
		_ = conn.Close()
	}
	for _, p := range s.pool.Pods() {
		if p.Failed > 0 {
			t.Errorf("%s is blamed", p.ID)
		}
	}
}
