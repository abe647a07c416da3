// Package tritontest simulates one NVIDIA Triton inference server, faithfully
// enough on the wire that a client can't tell by its answers: routes,
// status codes, bodies, event-stream framing, gRPC messages, metrics text and the
// phases of a shutdown are those of Triton 2.73 with the vLLM or the TensorRT-LLM
// backend. This package is its life, the HTTP frontend and the metrics; package
// core is what happens behind, package rpc the gRPC and openai the third frontend.
// What a GPU would do is replaced by a model of time (slots, queue, prefill,
// inter-token time) and by a pure function for the tokens, so that two pods
// continue a text in the same way.
//
// It is linked into programs as well as tests, so it never uses the testing
// package. Ways in which it knowingly differs:
// header fields are in alphabetical order, the offsets in the texts of JSON
// syntax errors are those of Go's parser, shared memory can't be registered,
// and malformed HTTP is answered by net/http.
package tritontest
