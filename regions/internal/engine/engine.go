// Package engine describes how inference servers differ.
package engine

// Engine is one kind of inference server. The zero value is a server that has
// not been identified.
type Engine struct {
	// Name identifies the engine in configuration, logs and the admin API.
	Name string
	// ContinuesChat reports that the engine continues a final assistant message
	// when a request has continue_final_message and add_generation_prompt: false.
	ContinuesChat bool
	// IgnoresDisconnect reports that the OpenAI port keeps generating after its
	// client has disconnected.
	IgnoresDisconnect bool
	// NeedsQuiet reports that the engine notices the disconnect of an unstreamed request only after a
	// second in which it has not been scraped.
	NeedsQuiet bool
	// Owner is the owned_by value by which the engine is recognized in its model list.
	Owner string
	// HealthPath is the HTTP path that responds with 200 while the engine can serve. If it is
	// empty, only the model list is probed.
	HealthPath string
	// InfoPath is the HTTP path at which the engine serves an [Info]. It is empty if there is none.
	InfoPath string
	Metrics  Metrics
}

// Metrics locates an engine's load gauges. A name is empty if there is no such gauge.
type Metrics struct {
	Path    string `json:"path"`
	Running string `json:"running,omitempty"`
	Waiting string `json:"waiting,omitempty"`
	KVCache string `json:"kv_cache,omitempty"`
}

// Engine names.
const (
	Triton   = "triton"
	VLLM     = "vllm"
	SGLang   = "sglang"
	TRTLLM   = "trtllm-serve"
	NIM      = "nim"
	LlamaCPP = "llama.cpp"
	Generic  = "openai" // any other OpenAI-compatible server
)

var engines = []Engine{
	{
		Name: Triton, Owner: "Triton Inference Server", HealthPath: "/health/ready", IgnoresDisconnect: true,
		Metrics: Metrics{Path: "/metrics", Waiting: "nv_inference_pending_request_count"},
	},
	{
		Name: VLLM, Owner: "vllm", HealthPath: "/health", ContinuesChat: true,
		Metrics: Metrics{"/metrics", "vllm:num_requests_running", "vllm:num_requests_waiting", "vllm:kv_cache_usage_perc"},
	},
	{
		// SGLang's /health generates a token by default, which is too slow for a probe.
		Name: SGLang, Owner: "sglang", InfoPath: "/get_model_info", ContinuesChat: true,
		Metrics: Metrics{"/metrics", "sglang:num_running_reqs", "sglang:num_queue_reqs", "sglang:token_usage"},
	},
	{
		Name: TRTLLM, Owner: "tensorrt_llm", HealthPath: "/health",
		Metrics: Metrics{"/prometheus/metrics", "trtllm_num_requests_running", "trtllm_num_requests_waiting", "trtllm_kv_cache_utilization"},
	},
	{
		Name: NIM, HealthPath: "/v1/health/ready",
		Metrics: Metrics{"/v1/metrics", "num_requests_running", "num_requests_waiting", "gpu_cache_usage_perc"},
	},
	{
		Name: LlamaCPP, Owner: "llamacpp", HealthPath: "/health", InfoPath: "/props", ContinuesChat: true, NeedsQuiet: true,
		Metrics: Metrics{Path: "/metrics", Running: "llamacpp:requests_processing", Waiting: "llamacpp:requests_deferred"},
	},
	{Name: Generic, HealthPath: "/health"},
}

// Named returns the engine with the given name, or the zero Engine.
func Named(name string) Engine {
	for _, e := range engines {
		if e.Name == name {
			return e
		}
	}
	return Engine{}
}
