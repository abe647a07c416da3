package proxy_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

const executorIsFull = "Maximum queue size of 4 has been reached, please try again later"

func refusesWith(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, status) }
}

// An error would reach the client after the second pod. A request that finds a full queue waits instead.
func TestEnginesFullQueueMeansFull(t *testing.T) {
	t.Parallel()
	const (
		generate = "/v2/models/llama/generate"
		ensemble = `{"error":"in ensemble 'llama', [TensorRT-LLM][ERROR] ` + executorIsFull + `"}`
		bls      = `{"error":"Traceback (most recent call last):\n  File \"model.py\"\nutils.TritonModelException: ` + executorIsFull + `"}`
	)
	for name, c := range map[string]struct {
		path   string
		refuse http.HandlerFunc
		served bool
	}{
		"ensemble":     {generate + "_stream", refusesWith(500, "data: "+ensemble), true},
		"older Triton": {generate, refusesWith(400, ensemble), true},
		"first event":  {generate + "_stream", endsAfter(ensemble), true},
		"BLS":          {generate, refusesWith(500, bls), true},
		"stack trace":  {generate, refusesWith(500, `{"error":"`+executorIsFull+strings.Repeat(`\n frame`, 2000)+`"}`), true},
		"trtllm-serve": {chatURL, refusesWith(400, `{"object":"error","message":"`+executorIsFull+`"}`), true},
		"vLLM backend": {generate, refusesWith(400, `{"error":"Error generating stream: The engine is currently busy and cannot accept new requests."}`), true},
		"Ollama":       {chatURL, refusesWith(503, `{"error":"server busy, please try again."}`), true},
		"llama-swap":   {chatURL, refusesWith(429, "Too many requests"), true},
		"quoted":       {generate, refusesWith(500, `{"error":"[request id: x] `+executorIsFull+`] invalid input"}`), false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			pod := firstThen(3, c.refuse, writes(`{"text_output":"ahoy"}`))
			g := newVLLMRig(t, runs(engine.TRTLLM), pod, pod)
			if status, text := g.chat(c.path, `{"text_input":"hi","stream":true}`); strings.Contains(text, "ahoy") != c.served {
				t.Errorf("got %d %.200s", status, text)
			}
		})
	}
}

func TestGRPCStreamWaitsForAFullEngine(t *testing.T) {
	t.Parallel()
	responds := func(m *inferencepb.ModelStreamInferResponse) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			message, _ := proto.Marshal(m)
			rpc.Reply(w, message)
		}
	}
	id := &inferencepb.ModelInferResponse{Id: "1"}
	pod := firstThen(5,
		responds(&inferencepb.ModelStreamInferResponse{InferResponse: id, ErrorMessage: executorIsFull}),
		responds(&inferencepb.ModelStreamInferResponse{InferResponse: id, ErrorMessage: "it has run"}))
	g := newRig(t, withResume(t), startH2(t, pod), startH2(t, pod))
	x, err := g.grpcClient(t).ModelStreamInfer(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(x.Send(generateRequest("1", "hi", 1)), x.CloseSend()); err != nil {
		t.Fatal(err)
	}
	if got, err := x.Recv(); got.GetErrorMessage() != "it has run" {
		t.Errorf("got %v, %v", got, err)
	}
}
