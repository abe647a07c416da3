package agent

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// Pods that took turns would not keep so many conversations.
const (
	cachingPods       = 3
	grpcConversations = 4
	grpcTurns         = 5
)

// startCachingSite starts pods whose model sends one response to each request, and so also serves unary calls.
func (m *members) startCachingSite() *site {
	m.count = cachingPods
	m.coupled = true
	return m.start(m.options("us-east", "llama"))
}

// turnRequest returns a request whose ID is the number of its conversation.
func turnRequest(conversation, turn int) *pb.ModelInferRequest {
	id := fmt.Sprint(conversation)
	r := streamRequest("llama", id, strings.Repeat("topic"+id+" ", 300+50*turn), 0)
	r.Parameters = nil
	r.Inputs[1] = &pb.ModelInferRequest_InferInputTensor{
		Name: "max_tokens", Datatype: "INT32", Shape: []int64{1}, Contents: &pb.InferTensorContents{IntContents: []int32{2}},
	}
	return r
}

// sendTogether sends all requests before it awaits their responses.
func (s *site) sendTogether(stream grpcStream, requests ...*pb.ModelInferRequest) {
	s.t.Helper()
	for _, r := range requests {
		if err := stream.Send(r); err != nil {
			s.t.Fatal(err)
		}
	}
	for range requests {
		if response, err := stream.Recv(); err != nil || textOf(response) == "" {
			s.t.Fatalf("response %v, error %v", response, err)
		}
	}
}

// wantHomes checks that each request ID was seen by one pod only, and that so many pods were used.
func (s *site) wantHomes(want int) {
	s.t.Helper()
	<-time.After(time.Second) // a pod records a request after its response
	homes := map[string]int{}
	used := map[int]bool{}
	for i, pod := range s.pods {
		for _, r := range pod.Requests() {
			if home, known := homes[r.ID]; known && home != i {
				s.t.Errorf("conversation %s used pods %d and %d", r.ID, home, i)
			}
			homes[r.ID] = i
			used[i] = true
		}
	}
	if len(used) != want {
		s.t.Errorf("%d pods were used, want %d", len(used), want)
	}
}

func TestGRPCConversationsKeepTheirPods(t *testing.T) {
	for name, send := range map[string]func(*site, grpcStream, *pb.ModelInferRequest){
		"unary calls": func(s *site, _ grpcStream, r *pb.ModelInferRequest) {
			if _, err := s.grpcClient(nil).ModelInfer(s.t.Context(), r); err != nil {
				s.t.Fatal(err)
			}
		},
		"a stream for each turn": func(s *site, _ grpcStream, r *pb.ModelInferRequest) { s.sendTogether(s.openGRPCStream(), r) },
		"one stream":             func(s *site, shared grpcStream, r *pb.ModelInferRequest) { s.sendTogether(shared, r) },
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(m *members) {
				s := m.startCachingSite()
				shared := s.openGRPCStream()
				for turn := range grpcTurns {
					for conversation := range grpcConversations {
						send(s, shared, turnRequest(conversation, turn))
					}
				}
				s.wantHomes(cachingPods)
			})
		})
	}
}

func TestOverlappingConversationsKeepTheirStreamsPod(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		s := m.startCachingSite()
		stream := s.openGRPCStream()
		for turn := range grpcTurns {
			requests := []*pb.ModelInferRequest{turnRequest(0, turn), turnRequest(1, turn)}
			if turn%2 == 1 {
				slices.Reverse(requests)
			}
			s.sendTogether(stream, requests...)
		}
		s.wantHomes(1)
	})
}

func TestSequenceIgnoresAnotherPodsCache(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		s := m.startCachingSite()
		stream := s.openGRPCStream()
		for conversation := range cachingPods {
			s.sendTogether(stream, turnRequest(conversation, 0))
		}
		for conversation := range cachingPods {
			step := turnRequest(conversation, 1)
			step.Id = "sequence"
			step.Parameters = map[string]*pb.InferParameter{"sequence_id": {ParameterChoice: &pb.InferParameter_Int64Param{Int64Param: 7}}}
			s.sendTogether(stream, step)
		}
		s.wantHomes(cachingPods)
	})
}
