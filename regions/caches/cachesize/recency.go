package cachesize

import "slices"

// maxUses bounds the uses that a pod's record holds. With the shortest prompts that count, they are four million tokens.
const maxUses = 512

// Prompt is a long prompt, as hashes of its blocks.
type Prompt struct {
	Blocks []uint32
	// TokensIn returns the tokens of the first n blocks.
	TokensIn func(n int) int64
}

// recency orders a pod's text by its last use, as the engine's cache does. The zero value holds no text.
type recency struct {
	uses   []*use // oldest first
	blocks map[uint32]block
}

// use is the text that one request was the last to use. A use without blocks stands for short prompts.
type use struct {
	blocks []uint32
	tokens int64
	isOpen bool // the request has not ended, so the engine evicts any other text first
}

type block struct {
	last   *use
	tokens int64
}

// reuse is a part of a prompt that the pod has had before. Its depths run from depth to depth plus tokens, because an engine
// evicts a prompt from its end.
type reuse struct{ depth, tokens int64 }

// reusesOf returns the leading parts of a prompt that the record holds.
func (r *recency) reusesOf(blocks []uint32) (parts []reuse) {
	var current *use
	for _, hash := range blocks {
		b, isKnown := r.blocks[hash]
		if !isKnown {
			break
		}
		if b.last != current {
			current = b.last
			parts = append(parts, reuse{depth: r.depthOf(current)})
		}
		parts[len(parts)-1].tokens += b.tokens
	}
	return parts
}

func (r *recency) depthOf(u *use) (depth int64) {
	if u.isOpen {
		return 0
	}
	isLater := false
	for _, other := range r.uses {
		if isLater || other.isOpen {
			depth += other.tokens
		}
		isLater = isLater || other == u
	}
	return depth
}

// close records that the request has ended which was the last to use a prompt.
func (r *recency) close(blocks []uint32) {
	if b, isKnown := r.blocks[blocks[len(blocks)-1]]; isKnown {
		b.last.isOpen = false
	}
}

// add makes a prompt the most recent text, and forgets the text that is deeper than horizon.
func (r *recency) add(p Prompt, isOpen bool, horizon int64) {
	if r.blocks == nil {
		r.blocks = map[uint32]block{}
	}
	latest := &use{blocks: p.Blocks, isOpen: isOpen}
	for i, hash := range p.Blocks {
		if b, isKnown := r.blocks[hash]; isKnown {
			b.last.tokens -= b.tokens
		}
		tokens := p.TokensIn(i+1) - p.TokensIn(i)
		r.blocks[hash] = block{latest, tokens}
		latest.tokens += tokens
	}
	r.uses = append(r.uses, latest)
	r.trim(horizon)
}

// addShort adds text that is not recognized when it returns.
func (r *recency) addShort(tokens int64) {
	switch last := len(r.uses) - 1; {
	case last < 0: // no text gets deeper
	case r.uses[last].blocks == nil:
		r.uses[last].tokens += tokens
	default:
		r.uses = append(r.uses, &use{tokens: tokens})
	}
}

func (r *recency) trim(horizon int64) {
	var depth int64
	var kept int
	for i, u := range slices.Backward(r.uses) {
		if u.tokens > 0 && depth <= horizon && kept < maxUses {
			depth += u.tokens
			kept++
			continue
		}
		r.uses[i] = nil
		for _, hash := range u.blocks {
			if r.blocks[hash].last == u {
				delete(r.blocks, hash)
			}
		}
	}
	r.uses = slices.DeleteFunc(r.uses, func(u *use) bool { return u == nil })
}
