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
	"X-Dynamo-", "X-Worker-Priority", "X-Worker-Instance-", "X-Prefill-", "X-Dp-Rank",
	// LiteLLM
	"X-Litellm-Model", "X-Litellm-Priority", "X-Litellm-Num-Retries", "X-Litellm-Tags", "X-Pass-",
	// llama.cpp ends the stream that had the same ID
	"X-Conversation-Id",
}

// IsRouterControl reports whether a header would let a client choose its own priority, tenant, worker or model in some
// router or engine. name must be in canonical form.
func IsRouterControl(name string) bool {
	if strings.HasSuffix(name, "-Routing-Key") || strings.HasSuffix(name, "-Session-Id") {
		return false // these only keep a client's own requests together
	}
	return slices.ContainsFunc(controlPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}
