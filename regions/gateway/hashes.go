package gateway

import (
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/gateway/fields"
)

// needsHashes reports whether to hash the prompt of a JSON body that has yet to be read.
func (g *Gateway) needsHashes(inbound *requestState) bool {
	if to := &inbound.route; to.asksNoLLM() || to.name == routeInfer {
		return false // such requests have no prompt from which to generate text
	}
	// If the body names the model or the path names a route, the serving model is not known yet.
	if inbound.names.Routes()[inbound.route.model] != nil {
		return g.hashesPromptsOf("")
	}
	return g.hashesPromptsOf(inbound.names.Canonical(inbound.route.model))
}

// hashesPromptsOf reports whether a model's prompts are hashed or, for an empty name, whether any model's are.
func (g *Gateway) hashesPromptsOf(model core.ModelName) bool {
	return g.opts.HashPrompts || g.opts.CacheAware(model)
}

// partition changes and returns the hashes of a prompt's blocks, so that prompts that the engine caches apart share none.
func partition(blocks []uint64, settings *fields.Request) []uint64 {
	value := settings.CachePartition()
	for i := range blocks {
		blocks[i] ^= value
	}
	return blocks
}

// setPrompt fills in the fields of req that describe a prompt of the given size and hashes.
func (g *Gateway) setPrompt(req *core.Request, inbound *requestState, size int, blocks []uint64) {
	req.PromptBytes = size
	req.Blocks = blocks
	req.Prefix = nil
	if blocks != nil && !inbound.fields.BypassesCache && g.opts.CacheAware(inbound.route.model) {
		req.Prefix = blocks
	}
}
