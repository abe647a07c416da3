package agent

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

func (s *site) wantInFlight(when string, want int) {
	s.t.Helper()
	<-time.After(100 * time.Millisecond)
	synctest.Wait()
	got := 0
	for _, p := range s.pool.Pods() {
		got += p.InFlight
	}
	if got != want {
		s.t.Errorf("%s: %d requests are in flight, want %d", when, got, want)
	}
}

// withAndWithoutProfile runs a test on a pod that responds at once, except to requests whose ID begins with "hang".
func withAndWithoutProfile(t *testing.T, test func(*site)) {
	for _, profile := range []bool{false, true} {
		t.Run(fmt.Sprint("profile=", profile), func(t *testing.T) {
			inVirtualTime(t, func(m *members) {
				o, _ := m.options("eu-west", "llama")
				if o.Standalone = true; profile {
					o.resumes(m.t)
				}
				pods := m.script(&o, func(w http.ResponseWriter, r *http.Request) {
					accept(w)
					for {
						var request pb.ModelInferRequest
						if b, err := readFrame(r.Body); err != nil || proto.Unmarshal(b, &request) != nil {
							endCall(w, "0", "")
							return
						}
						if !strings.HasPrefix(request.GetId(), "hang") {
							writeMessages(w, reply(request.GetId()))
						}
					}
				})
				test(m.start(o, pods))
			})
		})
	}
}

func (s *site) wantPromptReply(c grpcStream, r *pb.ModelInferRequest) {
	s.t.Helper()
	began := time.Now()
	_ = c.Send(r)
	if res, err := c.Recv(); textOf(res) == "" || time.Since(began) > time.Second {
		s.t.Fatalf("request %s got %v, %v after %v", r.GetId(), res, err, time.Since(began))
	}
}

func sequenceRequest(id string, sequence int) *pb.ModelInferRequest {
	r := streamRequest("llama", id, "hi", 1)
	r.Parameters["sequence_id"] = &pb.InferParameter{ParameterChoice: &pb.InferParameter_Int64Param{Int64Param: int64(sequence)}}
	return r
}

func TestIdleStreamsAreNoLoad(t *testing.T) {
	withAndWithoutProfile(t, func(s *site) {
		for name, r := range map[string]*pb.ModelInferRequest{
			"plain":    streamRequest("llama", "", "hi", 1),
			"large":    streamRequest("llama", "", strings.Repeat("x", 2<<20), 1),
			"sequence": sequenceRequest("", 1),
		} {
			c := s.openGRPCStream()
			for range 2 {
				s.wantPromptReply(c, r)
				s.wantInFlight(name, 0)
			}
		}
	})
}

func TestRequestsOnAStreamHoldOneSlotEach(t *testing.T) {
	withAndWithoutProfile(t, func(s *site) {
		c := s.openGRPCStream()
		s.wantPromptReply(c, streamRequest("llama", "first", "hi", 1))
		for i := range podSlots + 2 {
			_ = c.Send(streamRequest("llama", fmt.Sprint("hang", i), "hi", 1))
			s.wantInFlight("unanswered", min(i+1, podSlots))
		}
		<-time.After(2 * testTimeout)
		s.wantInFlight("after the stream's deadline", 0)
	})
}

func TestSequenceStepOnAStreamPassesWaitingStarts(t *testing.T) {
	withAndWithoutProfile(t, func(s *site) {
		c := s.openGRPCStream()
		s.wantPromptReply(c, sequenceRequest("start", 1))
		for i := range 3 * podSlots {
			_ = c.Send(sequenceRequest(fmt.Sprint("hang", i), 2+i))
		}
		s.wantPromptReply(c, sequenceRequest("step", 1))
		s.wantInFlight("starts wait in the pod", 3*podSlots)
	})
}

func TestIdleStreamsSpreadOverPods(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		m.count = 2
		o, pods := m.options("eu-west", "llama")
		o.Standalone = true
		s := m.start(o, pods)
		var streams []grpcStream
		for range 4 {
			kept, brief := s.openGRPCStream(), s.openGRPCStream() // by turns, all that are kept would share a pod
			s.wantPromptReply(kept, streamRequest("llama", "", "hi", 1))
			s.wantPromptReply(brief, streamRequest("llama", "", "hi", 1))
			_ = brief.CloseSend()
			s.wantInFlight("between clients", 0)
			streams = append(streams, kept)
		}
		for _, c := range streams {
			s.wantPromptReply(c, streamRequest("llama", "", "hi", 100))
		}
		if a, b := inFlightOn(pods[0]), inFlightOn(pods[1]); a != 2 || b != 2 {
			m.t.Errorf("the pods run %d and %d requests, want 2 each", a, b)
		}

		s.wantPromptReply(s.openGRPCStream(), streamRequest("llama", "", "hi", 1))
		for range 5 {
			s.wantPromptReply(s.openGRPCStream(), streamRequest("llama", "", "hi", 100))
		}
		if a, b := inFlightOn(pods[0]), inFlightOn(pods[1]); min(a, b) != 4 {
			m.t.Errorf("beside one idle stream, the pods run %d and %d requests, want 4 and 5", a, b)
		}
	})
}

func TestOnlyOutstandingRequestsAreSilence(t *testing.T) {
	withAndWithoutProfile(t, func(s *site) {
		c, err := s.grpcClient(nil).ModelStreamInfer(s.t.Context())
		if err != nil {
			s.t.Fatal(err)
		}
		s.wantPromptReply(c, sequenceRequest("first", 1))
		fallsSilent := func() bool { // a silent pod gets a canary
			before := s.pods[0].Stats("llama").Started
			<-time.After(10 * time.Second)
			return s.pods[0].Stats("llama").Started > before
		}
		if fallsSilent() {
			s.t.Error("an idle stream made its pod silent")
		}
		if _ = c.Send(sequenceRequest("hang", 1)); !fallsSilent() {
			s.t.Error("an unanswered request did not make its pod silent")
		}
	})
}
