package agent

import (
	"encoding/json"
	"fmt"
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

// binaryTensor looks like the start of an ID, which an editor of JSON would hold back.
const binaryTensor = `{"id":"`

// echoCallID responds to each gRPC request with its ID, and repeats that as the model's version.
func echoCallID(w http.ResponseWriter, r *http.Request) {
	accept(w)
	for {
		var call pb.ModelInferRequest
		message, err := readFrame(r.Body)
		if err != nil || proto.Unmarshal(message, &call) != nil {
			endCall(w, "0", "")
			return
		}
		res := reply(call.GetId())
		res.InferResponse.ModelVersion = call.GetId()
		if strings.HasSuffix(r.URL.Path, "StreamInfer") {
			writeMessages(w, res)
		} else {
			writeMessages(w, res.GetInferResponse())
		}
	}
}

// echoRequestID is echoCallID for HTTP.
func echoRequestID(w http.ResponseWriter, r *http.Request) {
	var request struct{ ID string }
	_ = json.NewDecoder(r.Body).Decode(&request)
	response := fmt.Sprintf(`{"id":%q,"model_version":%[1]q,"text_output":"so","finish_reason":"stop"}`, request.ID)
	w.Header().Set("Content-Type", "application/json")
	switch {
	case strings.HasSuffix(r.URL.Path, "infer"):
		w.Header().Set(proxy.JSONSizeHeader, strconv.Itoa(len(response)))
		response += binaryTensor
	case strings.HasSuffix(r.URL.Path, "stream"):
		w.Header().Set("Content-Type", "text/event-stream")
		response = "data: " + response + "\n\n"
	}
	_, _ = io.WriteString(w, response)
}

// requestIDs returns what a pod gets for a key's request ID on each API, and checks that the client gets its own back.
func (s *site) requestIDs(key, id string) (atPod []string) {
	s.t.Helper()
	add := func(api, returned, seen string, err error) {
		if atPod = append(atPod, seen); returned != id || err != nil {
			s.t.Errorf("%s returned the ID %q for %q, %v", api, returned, id, err)
		}
	}
	for _, api := range []string{"infer", "generate", "generate_stream"} {
		res, body, err := s.do(http.MethodPost, s.url("/v2/models/llama/"+api), `{"text_input":"hi","id": "`+id+`" }`, "X-Api-Key", tokenOf(key))
		if err != nil {
			s.t.Fatal(err)
		}
		if size, err := strconv.Atoi(res.Header.Get(proxy.JSONSizeHeader)); api == "infer" && (err != nil || body[size:] != binaryTensor) {
			s.t.Errorf("the JSON of %q does not have %d bytes", body, size)
		}
		var got struct {
			ID      string
			Version string `json:"model_version"`
		}
		err = json.NewDecoder(strings.NewReader(strings.TrimPrefix(body, "data: "))).Decode(&got)
		add(api, got.ID, got.Version, err)
	}
	call := streamRequest("llama", id, "hi", 1)
	unary, err := s.grpcClient(nil).ModelInfer(metadata.AppendToOutgoingContext(s.t.Context(), "x-api-key", tokenOf(key)), call)
	add("ModelInfer", unary.GetId(), unary.GetModelVersion(), err)
	stream := s.streamAs(tokenOf(key))
	for range 2 {
		_ = stream.Send(call)
		res, err := stream.Recv()
		add("ModelStreamInfer", res.GetInferResponse().GetId(), res.GetInferResponse().GetModelVersion(), err)
	}
	_ = stream.CloseSend()
	return slices.Compact(atPod)
}

func TestTenantsHaveTheirOwnRequestIDs(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	m.count = 1
	member, _ := m.options("eu-west", "llama")
	specs := podsOf(t, &member)
	routes := http.NewServeMux()
	routes.Handle("/", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: specs[0].HTTP.String()}))
	routes.HandleFunc("POST /v2/models/llama/", echoRequestID)
	specs[0].HTTP = m.serve(routes)
	specs[0].GRPC = m.serve(http.HandlerFunc(echoCallID))
	setPods(t, &member, specs)
	member.Keys = ringOf(t, "red")
	s := m.start(member, nil)
	rhumbtest.Eventually(t, testTimeout, s.ready, "the pod is ready")
	if alone := s.requestIDs("red", "7"); !slices.Equal(alone, []string{"7"}) {
		t.Errorf("the pod got the IDs %q from the only tenant", alone)
	}
	member.Keys = ringOf(t, "red", "blue")
	for _, member.ShareSequences = range []bool{false, true} {
		if err := s.Reload(member); err != nil {
			t.Fatal(err)
		}
		red, blue := s.requestIDs("red", "7"), s.requestIDs("blue", "7")
		if len(red) != 1 || len(blue) != 1 || red[0] == blue[0] || slices.Contains(s.requestIDs("blue", red[0]), red[0]) {
			t.Errorf("the pod got the IDs %q from one tenant, and %q from the other", red, blue)
		}
	}
}
