package executor

import (
	"errors"
	"strings"
	"time"
)

// Flavour is the backend that a model runs on; it decides the model's inputs,
// its outputs and its metrics.
type Flavour int

const (
	// VLLM is Triton's vLLM backend. It is decoupled (it may send any number of
	// responses per request) and has no gauges of its own. Requests wait inside
	// the engine, so Triton's pending gauge stays 0.
	VLLM Flavour = iota
	// TRTLLM is a TensorRT-LLM ensemble. It requires the max_tokens input and reports waiting
	// requests, active requests and KV cache blocks in nv_trt_llm_* gauges.
	TRTLLM
)

// Model describes one model of a pod and how fast it is.
type Model struct {
	// Name is the model's name in URLs. It must not contain a slash.
	Name string
	// Version is the only version of the model, at least 1.
	Version int
	// Flavour is the backend that the model runs on.
	Flavour Flavour
	// Checkpoint names the weights and appears in the model configuration. Different checkpoints
	// generate different text. Empty selects the default.
	Checkpoint string
	// Coupled makes the model send exactly one response per request and support the infer endpoint.
	// A decoupled model may send any number of responses; vLLM models are always decoupled.
	Coupled bool
	// Cumulative makes each streamed response repeat all text so far instead of a delta, like
	// accumulate_tokens. TRTLLM only.
	Cumulative bool
	// CustomMetrics enables the vllm:* metrics, like the backend's REPORT_CUSTOM_METRICS.
	CustomMetrics bool
	// Slots is how many sequences run at once (the largest batch).
	Slots int
	// PrefillPerToken is the time to process one prompt token, as counted by [CountTokens].
	PrefillPerToken time.Duration
	// InterToken is the time between two tokens of a sequence that runs alone.
	InterToken time.Duration
	// BatchPenalty is the increase in InterToken, in permille, when all slots are busy. The
	// increase is linear in the batch size.
	BatchPenalty int
	// Continuous simulates continuous batching: prompts are prefilled one at a time, and
	// decoding slows down during a prefill. Otherwise prompts are prefilled concurrently, as if
	// each had its own GPU.
	Continuous bool
	// QueueLimit is the max_queue_size of Triton's scheduler; requests beyond it are rejected. 0
	// means no limit. If QueueLimit, QueueTimeout or Coupled is set, requests wait in the
	// scheduler queue and count as pending. Otherwise they wait inside the backend, invisible to
	// Triton's metrics.
	QueueLimit int
	// QueueTimeout is the scheduler queue's default_timeout_microseconds. 0 means no timeout.
	QueueTimeout time.Duration
	// LoadDelay is the time the model takes to become READY after Start or a load request.
	LoadDelay time.Duration
	// Unloaded keeps the model in the repository, not loaded at Start.
	Unloaded bool
	// MaxTokens is the context length: prompt and output together.
	MaxTokens int
	// DefaultMaxTokens is the OpenAI frontend's --default-max-tokens, the limit for
	// requests that set none. 0 means Triton's default of 16.
	DefaultMaxTokens int
	// StopEvery is the mean number of tokens before generation stops naturally (finish reason
	// "stop"). 0 means never. Like the tokens, the stopping point depends only on the text.
	StopEvery int
	// KVBlocks is the size of the KV cache in blocks of 64 tokens (TRTLLM).
	KVBlocks int
	// Adapters is the number of LoRA adapters that the OpenAI frontend lists and serves, as NAME_lora_1 and so on.
	// They generate the model's own text.
	Adapters int
}

// DefaultModel returns a small vLLM model: 8 slots, 0.2 ms of prefill per prompt token and 20 ms of
// decoding per output token. Decoding takes only twice as long in a full batch, because it is bound
// by memory, so a batch of n takes far less than n times as long.
func DefaultModel(name string) Model {
	return Model{
		Name:            name,
		Version:         1,
		Slots:           8,
		PrefillPerToken: 200 * time.Microsecond,
		InterToken:      20 * time.Millisecond,
		BatchPenalty:    1000,
		MaxTokens:       32768, // context length of commonly used models
		KVBlocks:        4096,  // 8 slots × 32768 tokens / 64
	}
}

// Validate returns an error for the first invalid or unsupported setting.
func (m Model) Validate() error {
	switch {
	case m.Name == "" || strings.Contains(m.Name, "/"):
		return errors.New("name must not be empty or contain a slash")
	case m.Version < 1:
		return errors.New("version must be at least 1; start from DefaultModel")
	case m.Slots < 1:
		return errors.New("slots must be at least 1; start from DefaultModel")
	case m.MaxTokens < 1:
		return errors.New("max tokens must be at least 1; start from DefaultModel")
	case m.DefaultMaxTokens < 0:
		return errors.New("default max tokens must not be negative")
	case m.Flavour == VLLM && m.Coupled:
		return errors.New("the vLLM backend is always decoupled; use TRTLLM for a coupled model")
	case m.Flavour == VLLM && m.Cumulative:
		return errors.New("the vLLM backend streams only deltas; use TRTLLM for cumulative text")
	case m.Flavour == TRTLLM && m.CustomMetrics:
		return errors.New("custom metrics require the vLLM backend; unset CustomMetrics for a TRTLLM model")
	case m.Flavour == TRTLLM && m.KVBlocks < 1:
		return errors.New("KV blocks must be at least 1; start from DefaultModel")
	case min(m.PrefillPerToken, m.InterToken, m.QueueTimeout, m.LoadDelay) < 0,
		min(m.BatchPenalty, m.QueueLimit, m.StopEvery, m.Adapters) < 0:
		return errors.New("durations, BatchPenalty, QueueLimit, StopEvery and Adapters must not be negative")
	}
	return nil
}

// Queues reports whether requests wait in Triton's scheduler queue, where they count as pending,
// rather than inside a decoupled backend.
func (m Model) Queues() bool {
	return m.Coupled || m.QueueLimit > 0 || m.QueueTimeout > 0
}

// Platform returns the backend's name in model metadata and configuration.
func (m Model) Platform() string {
	if m.Flavour == TRTLLM {
		return "ensemble"
	}
	return "vllm"
}

// Tensor describes a model input or output, using the protocol's names and data types.
type Tensor struct {
	Name, Datatype string
	Shape          int // size of the only dimension; -1 means variable
	Optional       bool
}

// Inputs lists the inputs of the model.
func (m Model) Inputs() []Tensor {
	if m.Flavour == TRTLLM {
		return trtllmInputs
	}
	return vllmInputs
}

// Outputs lists the outputs of the model.
func (m Model) Outputs() []Tensor {
	if m.Flavour == TRTLLM {
		return trtllmOutputs
	}
	return vllmOutputs
}

// Input looks up an input by name.
func (m Model) Input(name string) (Tensor, bool) {
	for _, t := range m.Inputs() {
		if t.Name == name {
			return t, true
		}
	}
	return Tensor{}, false
}

var (
	vllmInputs = []Tensor{
		{"text_input", "BYTES", 1, false}, {"image", "BYTES", -1, true}, {"stream", "BOOL", 1, true},
		{"sampling_parameters", "BYTES", 1, true}, {"exclude_input_in_output", "BOOL", 1, true},
		{"return_finish_reason", "BOOL", 1, true}, {"return_cumulative_logprob", "BOOL", 1, true},
		{"return_logprobs", "BOOL", 1, true}, {"return_num_input_tokens", "BOOL", 1, true},
		{"return_num_output_tokens", "BOOL", 1, true}, {"embedding_request", "BYTES", 1, true},
	}
	vllmOutputs = []Tensor{
		{"text_output", "BYTES", -1, false}, {"finish_reason", "BYTES", -1, false},
		{"cumulative_logprob", "FP32", -1, false}, {"logprobs", "BYTES", -1, false},
		{"num_input_tokens", "UINT32", 1, false}, {"num_output_tokens", "UINT32", -1, false},
	}
	trtllmInputs = []Tensor{
		{"text_input", "BYTES", 1, false}, {"max_tokens", "INT32", 1, false}, {"stream", "BOOL", 1, true},
		{"exclude_input_in_output", "BOOL", 1, true}, {"temperature", "FP32", 1, true}, {"top_p", "FP32", 1, true},
		{"top_k", "INT32", 1, true}, {"bad_words", "BYTES", 1, true}, {"stop_words", "BYTES", 1, true},
	}
	trtllmOutputs = []Tensor{
		{"text_output", "BYTES", -1, false}, {"cum_log_probs", "FP32", -1, false}, {"output_log_probs", "FP32", -1, false},
	}
)
