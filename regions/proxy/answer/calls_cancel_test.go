package answer_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// A cancellation keeps its id, needs no slot and overtakes a waiting request.
// Its target is not resumed.
func TestCancellation(t *testing.T) {
	cancel := frame(t, &request{
		ModelName: "llama", Id: "a", RawInputContents: [][]byte{{1}},
		Inputs: []*inferencepb.ModelInferRequest_InferInputTensor{{Name: "stop", Datatype: "BOOL", Shape: []int64{1}}},
	})
	ack := frame(t, &inferencepb.ModelStreamInferResponse{ErrorMessage: "canceled", InferResponse: &response{Id: "a"}})
	for _, name := range []string{"trtllm", "trtllm-llmapi"} {
		for _, lost := range []bool{false, true} {
			profile, _ := resume.NewProfile(name)
			from := bytes.NewReader(slices.Concat(requestFrame(t, "a", "p"), requestFrame(t, "b", "p"), cancel))
			c := answer.NewCalls(clientStream{from}, answer.CallOptions{Profile: profile, Limits: resume.DefaultLimits(), Keep: 1 << 20, Resume: true, Replay: true})
			c.Hold(answer.Slots{Take: func() bool { return false }})
			w := c.Open(func() {})
			read(t, w)
			if got := read(t, w); got.GetId() != "a" || !resume.IsCancellation(got) {
				t.Fatalf("%s: second request: %v", name, got)
			}
			if lost {
				if out, err := c.Continue(start); err != nil || !bytes.Contains(out, []byte("canceled")) {
					t.Fatalf("%s: Continue: %q, %v", name, out, err)
				}
				w = c.Open(func() {})
			} else if h := c.Hear(slices.Concat(ack, textFrame(t, "a", "end", true))); h.Told > 0 || h.Cut != nil || !bytes.HasPrefix(h.Out, ack) || !bytes.Contains(h.Out, []byte("end")) {
				t.Fatalf("%s: %+v", name, h)
			}
			if got := read(t, w); got.GetId() != "b" {
				t.Errorf("%s: next request: %v", name, got)
			}
			c.Done()
		}
	}
}
