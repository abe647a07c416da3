package agent

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// batching is the way in which a batchingEngine runs the model "llama".
type batching string

const (
	instanceEach    batching = "one instance for each request"
	dynamicBatches  batching = "dynamic batching"
	insideBackend   batching = "inside a backend without gauges"
	ensembleOfLLM   batching = "an ensemble around TensorRT-LLM"
	sequenceBatches batching = "sequence batching"
)

// batchingEngine is a healthy Triton server with all frontends on one port. Every request takes the same time.
type batchingEngine struct {
	batching batching
	takes    time.Duration
	slots    chan struct{}

	mu      sync.Mutex
	waiting int
	batches []time.Time // when each request that was given a batch ends
}

func (e *batchingEngine) config(model string) string {
	if model != "llama" {
		return `"backend":"tensorrtllm"`
	}
	size := cap(e.slots)
	return map[batching]string{
		instanceEach:    fmt.Sprintf(`"instance_group":[{"count":%d}]`, size),
		dynamicBatches:  fmt.Sprintf(`"max_batch_size":%d,"dynamic_batching":{},"instance_group":[{"count":1}]`, size),
		sequenceBatches: fmt.Sprintf(`"max_batch_size":%d,"sequence_batching":{},"instance_group":[{"count":1}]`, size),
		insideBackend:   `"backend":"vllm","instance_group":[{"count":1}]`,
		ensembleOfLLM:   `"ensemble_scheduling":{"step":[{"model_name":"inner"}]}`,
	}[e.batching]
}

func (e *batchingEngine) writeMetrics(w io.Writer) {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch e.batching {
	case ensembleOfLLM:
		for kind, n := range map[string]int{"max": cap(e.slots), "active": len(e.slots) + e.waiting, "waiting": e.waiting} {
			fmt.Fprintf(w, "nv_trt_llm_request_metrics{model=\"inner\",request_type=%q} %d\n", kind, n)
		}
	case insideBackend:
		fmt.Fprintln(w, `vllm:generation_tokens_total{model="llama"} 7`)
	default:
		fmt.Fprintln(w, `nv_inference_pending_request_count{model="llama"}`, e.waiting)
	}
}

// start waits for a slot.
func (e *batchingEngine) start() {
	e.mu.Lock()
	e.waiting++
	begins := time.Now()
	if e.batching == dynamicBatches {
		begins = e.joinBatchLocked()
	}
	e.mu.Unlock()
	<-time.After(time.Until(begins))
	e.slots <- struct{}{}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.waiting--
}

// joinBatchLocked adds a request to the next batch with room, and returns when that begins.
func (e *batchingEngine) joinBatchLocked() time.Time {
	const queueDelay = time.Millisecond
	ends := time.Now().Add(queueDelay + e.takes)
	if n := len(e.batches); n > 0 && time.Until(e.batches[n-1]) > 0 {
		ends = e.batches[n-1]
		isFull := n >= cap(e.slots) && e.batches[n-cap(e.slots)].Equal(ends)
		if isFull || time.Until(ends) <= e.takes {
			ends = ends.Add(queueDelay + e.takes)
		}
	}
	e.batches = append(e.batches, ends)
	return ends.Add(-e.takes)
}

func (e *batchingEngine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch path := r.URL.Path; {
	case strings.HasSuffix(path, "Infer"), r.Method == http.MethodPost && strings.HasPrefix(path, "/v2/models"), path == "/v1/completions":
		e.infer(w, r)
	case rpc.IsCall(r):
		ready, _ := proto.Marshal(&inferencepb.ServerReadyResponse{Ready: true})
		rpc.Reply(w, ready)
	case path == "/metrics":
		e.writeMetrics(w)
	case strings.HasSuffix(path, "/config"):
		fmt.Fprintf(w, `{"name":"m",%s}`, e.config(strings.Split(path, "/")[3]))
	case path == "/v2/repository/index":
		fmt.Fprint(w, `[{"name":"llama","version":"1","state":"READY"},{"name":"inner","version":"1","state":"READY"}]`)
	default:
		fmt.Fprint(w, `{"name":"triton","versions":["1"],"data":[{"id":"llama"},{"id":"inner"}]}`)
	}
}

func (e *batchingEngine) infer(w http.ResponseWriter, r *http.Request) {
	var q struct {
		Stream     bool
		Parameters struct {
			Start bool `json:"sequence_start"`
			End   bool `json:"sequence_end"`
		}
	}
	body, _ := io.ReadAll(r.Body)
	_ = json.Unmarshal(body, &q) // a gRPC request needs none of these
	if e.batching != sequenceBatches || q.Parameters.Start {
		e.start()
	}
	const output = `{"text_output":"w","choices":[{"index":0,"text":"w","finish_reason":"length"}]}`
	<-time.After(e.takes / 10)
	if q.Stream {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprintf(w, "data: %s\n\n", output)
		_ = http.NewResponseController(w).Flush()
	}
	<-time.After(e.takes * 9 / 10)
	if e.batching != sequenceBatches || q.Parameters.End {
		<-e.slots
	}
	switch response := (&inferencepb.ModelInferResponse{ModelName: "llama"}); {
	case strings.HasSuffix(r.URL.Path, "ModelInfer"):
		message, _ := proto.Marshal(response)
		rpc.Reply(w, message)
	case rpc.IsCall(r):
		message, _ := proto.Marshal(&inferencepb.ModelStreamInferResponse{InferResponse: response})
		rpc.Reply(w, message)
	case !q.Stream:
		fmt.Fprint(w, output)
	case r.URL.Path == "/v1/completions":
		fmt.Fprint(w, "data: [DONE]\n\n")
	}
}
