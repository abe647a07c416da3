package engine

import (
	"slices"
	"strings"
)

// controlPrefixes begin the names of headers that are meant for a cluster's own components.
var controlPrefixes = []string{
	// llm-d and its sidecar
	"X-Llm-D-", "X-Gateway-Inference-", "X-Gateway-Model-", "X-Gateway-Destination-", "X-Slo-", "Epp-Profile", "X-Original-Path", "X-Forwarded-Path",
	"X-Prefiller-", "X-Encoder-Hosts-", "X-Kv-Cache-Source-",
	// vLLM, SGLang and their routers
	"X-Vllm-", "X-Data-Parallel-", "X-Smg-", "X-Sgl-", "X-Override-", "X-Body-Compressed",
	// Dynamo
	"X-Dynamo-", "X-Worker-Priority", "X-Worker-Instance-", "X-Prefill-", "X-Dp-Rank", dynamoTenant,
	// LiteLLM
	"X-Litellm-Model", "X-Litellm-Priority", "X-Litellm-Num-Retries", "X-Litellm-Tags", "X-Pass-",
	// llama.cpp ends the stream that had the same ID
	"X-Conversation-Id",
}

// sessionSuffixes end the names of the headers in which vLLM, SGLang's router and Dynamo look for a session.
var sessionSuffixes = []string{"Session-Id", "-Routing-Key", "-Session-Affinity", "Thread-Id", "-Agent-Id"}

// IsRouterControl reports whether a header would let a client choose its own priority, tenant, worker or model in some
// router or engine. name must be in canonical form.
func IsRouterControl(name string) bool {
	return slices.ContainsFunc(controlPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) && !NamesSession(name)
}

// NamesSession reports whether a header names a conversation, whose requests a router keeps together, and for which an engine may
// keep state. name must be in canonical form.
func NamesSession(name string) bool {
	return slices.ContainsFunc(sessionSuffixes, func(suffix string) bool { return strings.HasSuffix(name, suffix) })
}
