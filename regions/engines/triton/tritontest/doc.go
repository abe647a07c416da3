// Package tritontest simulates an NVIDIA Triton inference server at the wire level. Routes,
// status codes, bodies, event-stream framing, gRPC messages, metrics and shutdown phases match
// Triton 2.73 with the vLLM or TensorRT-LLM backend. A timing model (slots, queue, prefill,
// inter-token time) replaces the GPU, and tokens are deterministic, so any two pods continue a
// text identically.
//
// Programs link this package too, so it does not import testing.
//
// # Known differences
//
// Headers are sorted alphabetically, offsets in JSON syntax errors come from Go's parser, shared
// memory cannot be registered, and net/http handles malformed HTTP.
//
// # Reading order
//
//   - options.go, pod.go, process.go: configuration, startup and shutdown.
//   - Package core: models, scheduling, token generation, faults and request accounting.
//   - http.go, generate.go, infer.go, metrics.go: the HTTP frontend and metrics.
//   - Packages rpc and openai: the gRPC and OpenAI frontends.
//   - Package socket: connection tracking.
package tritontest
