package gateway

import (
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/prefix"
)

// needsHashes reports whether to hash the prompt of a request whose body has yet to be read.
func (g *Gateway) needsHashes(inbound *requestState) bool {
	switch inbound.route.name {
	case routeInfer, routeEmbeddings, routeRerank, routeAudio, routeTokenize:
		return false // such requests have no prompt from which to generate text
	}
	if inbound.route.frontend == regions.GRPC {
		return false
	}
	if g.opts.HashPrompts || g.opts.HashTurns {
		return true
	}
	// If the body names the model or the path names a route, the serving model is not known yet. For an
	// empty name, CacheAware reports whether any model needs prefix hashes.
	if inbound.names.Routes()[inbound.route.model] != nil {
		return g.opts.CacheAware("")
	}
	return g.opts.CacheAware(inbound.names.Canonical(inbound.route.model))
}

// keepHashes stores the hashes of a single prompt's blocks. Prompts that the engine caches apart share none.
func (inbound *requestState) keepHashes(blocks []uint64) {
	if inbound.rec.Shape.Prompts > 1 {
		return
	}
	for i := range blocks {
		blocks[i] ^= inbound.fields.CachePartition
	}
	inbound.blocks = blocks
}

// cacheableBlocks returns [regions.Request.Prefix].
func (g *Gateway) cacheableBlocks(inbound *requestState) []uint64 {
	if inbound.blocks == nil || inbound.fields.BypassesCache || !g.opts.CacheAware(inbound.route.model) {
		return nil
	}
	return inbound.blocks
}

// turns returns [regions.Request.Turns].
func (g *Gateway) turns(inbound *requestState) (turns []regions.Turn) {
	if !g.opts.HashTurns {
		return nil
	}
	for i, hash := range inbound.blocks {
		turns = append(turns, regions.Turn{Hash: hash, Bytes: min(prefix.Bytes(i+1), inbound.promptBytes)})
	}
	return turns
}
