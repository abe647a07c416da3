package cachesize

import (
	"slices"
	"sort"
)

// maxUses bounds the uses that a pod's record holds. With the shortest prompts that count, they are four million tokens, or
// twelve times a small cache.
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
	// isFull means that text has been forgotten for its depth. Unknown text is then no sign that the record has only just begun.
	isFull bool
}

// use is the text that one request was the last to use. A use without blocks stands for short prompts.
type use struct {
	blocks []uint32
	tokens int64
	prompt int64 // the tokens of the whole prompt. The use has the last of them, because later uses take over its beginning
	isOpen bool  // the request has not ended, so the engine evicts any other text first
}

type block struct {
	last   *use
	tokens int32
	end    int32 // the tokens of the prompt of last, up to the end of this block
	users  int32 // the requests with this block that have not ended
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
		parts[len(parts)-1].tokens += int64(b.tokens)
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

// kept returns how many of a prompt's leading blocks a cache of the given size still holds. The prompt has count blocks, which
// the pod has been sent before, and hashOf returns their hashes. If the record is too young to know them, all count as kept.
func (r *recency) kept(count int, hashOf func(int) uint32, size int64) int {
	isEvicted := func(i int) bool {
		b, isKnown := r.blocks[hashOf(i)]
		if !isKnown {
			return true
		}
		return b.users == 0 && r.depthOf(b.last)+b.last.tokens-(b.last.prompt-int64(b.end)) > size
	}
	if _, isKnown := r.blocks[hashOf(count-1)]; !isKnown && !r.isFull || !isEvicted(count-1) {
		return count
	}
	return sort.Search(count-1, isEvicted)
}

// close records that a request has ended without a response, so that its text is no more recent than before.
func (r *recency) close(blocks []uint32) {
	if b, isKnown := r.blocks[blocks[len(blocks)-1]]; isKnown {
		b.last.isOpen = false
	}
	for _, hash := range blocks {
		if b := r.blocks[hash]; b.users > 0 {
			b.users--
			r.blocks[hash] = b
		}
	}
}

// add makes a prompt the most recent text, when its request starts (isOpen) and when it ends. It forgets the text that is
// deeper than horizon.
func (r *recency) add(p Prompt, isOpen bool, horizon int64) {
	if r.blocks == nil {
		r.blocks = map[uint32]block{}
	}
	latest := &use{blocks: p.Blocks, prompt: p.TokensIn(len(p.Blocks)), isOpen: isOpen}
	newUsers := int32(-1)
	if isOpen {
		newUsers = 1
	}
	for i, hash := range p.Blocks {
		b, isKnown := r.blocks[hash]
		if isKnown {
			b.last.tokens -= int64(b.tokens)
		}
		end := p.TokensIn(i + 1)
		r.blocks[hash] = block{latest, int32(end - latest.tokens), int32(end), max(0, b.users+newUsers)}
		latest.tokens = end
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
		r.isFull = r.isFull || depth > horizon
		r.uses[i] = nil
		for _, hash := range u.blocks {
			if r.blocks[hash].last == u {
				delete(r.blocks, hash)
			}
		}
	}
	r.uses = slices.DeleteFunc(r.uses, func(u *use) bool { return u == nil })
}
