package gateway

import (
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/prefix"
)

// needsHashes reports whether to hash the prompt of a request whose body has yet to be read.
func (g *Gateway) needsHashes(v *requestState) bool {
	switch v.route.name {
	case routeInfer, routeEmbeddings, routeRerank, routeAudio, routeTokenize:
		return false // they have no prompt from which to generate text
	}
	if v.route.frontend == regions.GRPC {
		return false
	}
	if g.opts.HashPrompts || g.opts.HashTurns {
		return true
	}
	// If the body names the model or the path names a route, the serving model is not known yet. For an
	// empty name, CacheAware reports whether any model needs prefix hashes.
	if v.names.Routes()[v.route.model] != nil {
		return g.opts.CacheAware("")
	}
	return g.opts.CacheAware(v.names.Canonical(v.route.model))
}

// keepHashes stores the hashes of a single prompt's blocks. Prompts that the engine caches apart share none.
func (v *requestState) keepHashes(blocks []uint64) {
	if v.rec.Shape.Prompts > 1 {
		return
	}
	for i := range blocks {
		blocks[i] ^= v.fields.CachePartition
	}
	v.blocks = blocks
}

// cacheableBlocks returns [regions.Request.Prefix].
func (g *Gateway) cacheableBlocks(v *requestState) []uint64 {
	if v.blocks == nil || v.fields.BypassesCache || !g.opts.CacheAware(v.route.model) {
		return nil
	}
	return v.blocks
}

// turns returns [regions.Request.Turns].
func (g *Gateway) turns(v *requestState) (turns []regions.Turn) {
	if !g.opts.HashTurns {
		return nil
	}
	for i, hash := range v.blocks {
		turns = append(turns, regions.Turn{Hash: hash, Bytes: min(prefix.Bytes(i+1), v.promptBytes)})
	}
	return turns
}
