package agent

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// echoSequence responds to each request with the sequence ID that it got: over gRPC as the response's ID.
func echoSequence(w http.ResponseWriter, r *http.Request) {
	accept(w)
	for {
		var call pb.ModelInferRequest
		message, err := readFrame(r.Body)
		if err != nil || proto.Unmarshal(message, &call) != nil {
			endCall(w, "0", "")
			return
		}
		id := strconv.FormatInt(call.GetParameters()["sequence_id"].GetInt64Param(), 10)
		if strings.HasSuffix(r.URL.Path, "StreamInfer") {
			writeMessages(w, reply(id))
		} else {
			writeMessages(w, &pb.ModelInferResponse{Id: id})
		}
	}
}

// echoBinarySequence is echoSequence for HTTP. It requires four bytes of tensors after the JSON.
func echoBinarySequence(w http.ResponseWriter, r *http.Request) {
	var request struct {
		Parameters struct {
			ID json.RawMessage `json:"sequence_id"`
		}
	}
	body, _ := io.ReadAll(r.Body)
	size, _ := strconv.Atoi(r.Header.Get(proxy.JSONSizeHeader))
	if size != len(body)-4 || json.Unmarshal(body[:size], &request) != nil {
		http.Error(w, "the size of the JSON is wrong", http.StatusBadRequest)
		return
	}
	_, _ = w.Write(request.Parameters.ID)
}

// sequenceIDs returns what a pod gets for a key's sequence 1: over HTTP, in unary calls, and in two messages of a stream.
func (s *site) sequenceIDs(key string) []string {
	s.t.Helper()
	const object = `{"inputs":[],"parameters":{"sequence_id": 1 ,"sequence_start":true}}`
	_, overHTTP, err := s.do(http.MethodPost, s.url("/v2/models/llama/infer"), object+`{"a}`,
		"Authorization", "Bearer "+tokenOf(key), proxy.JSONSizeHeader, strconv.Itoa(len(object)))
	if err != nil {
		s.t.Fatal(err)
	}
	call := &pb.ModelInferRequest{
		ModelName: "llama", RawInputContents: [][]byte{make([]byte, 100<<10)},
		Parameters: map[string]*pb.InferParameter{"sequence_id": {ParameterChoice: &pb.InferParameter_Int64Param{Int64Param: 1}}},
	}
	unary, err := s.grpcClient(nil).ModelInfer(metadata.AppendToOutgoingContext(s.t.Context(), "x-api-key", tokenOf(key)), call)
	if err != nil {
		s.t.Fatal(err)
	}
	ids := []string{overHTTP, unary.GetId()}
	for i := range 100 { // in a random order, so the ID is usually far from the start
		call.Parameters[strconv.Itoa(i)] = &pb.InferParameter{ParameterChoice: &pb.InferParameter_StringParam{StringParam: strings.Repeat("x", 400<<(i%2*4))}}
	}
	if unary, err = s.grpcClient(nil).ModelInfer(metadata.AppendToOutgoingContext(s.t.Context(), "x-api-key", tokenOf(key)), call); err != nil {
		s.t.Fatal(err)
	}
	ids = append(ids, unary.GetId())
	stream := s.streamAs(tokenOf(key))
	for range 2 {
		if err := stream.Send(call); err != nil {
			s.t.Fatal(err)
		}
		res, err := stream.Recv()
		if err != nil {
			s.t.Fatal(err)
		}
		ids = append(ids, res.GetInferResponse().GetId())
	}
	if err := stream.CloseSend(); err != nil {
		s.t.Fatal(err)
	}
	return ids
}

func TestTenantsHaveTheirOwnSequences(t *testing.T) {
	t.Parallel()
	for _, share := range []bool{false, true} {
		m := newMembers(t)
		m.count = 1
		member, _ := m.options("eu-west", "llama")
		specs := podsOf(t, &member)
		routes := http.NewServeMux()
		routes.Handle("/", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: specs[0].HTTP.String()}))
		routes.HandleFunc("POST /v2/models/llama/infer", echoBinarySequence)
		specs[0].HTTP = m.serve(routes)
		specs[0].GRPC = m.serve(http.HandlerFunc(echoSequence))
		setPods(t, &member, specs)
		member.Keys = ringOf(t, "red", "blue")
		member.ShareSequences = share
		s := m.start(member, nil)
		rhumbtest.Eventually(t, testTimeout, s.ready, "the pod is ready")
		red, blue := s.sequenceIDs("red"), s.sequenceIDs("blue")
		isConsistent := len(slices.Compact(slices.Clone(red))) == 1 && len(slices.Compact(slices.Clone(blue))) == 1
		if !isConsistent || (red[0] == blue[0]) != share || (red[0] == "1") != share {
			t.Errorf("share_sequences: %v; the pod got the IDs %q from one key, and %q from the other", share, red, blue)
		}
	}
}
