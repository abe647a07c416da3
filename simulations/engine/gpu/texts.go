package gpu

import (
	"container/list"
	"slices"
)

// textCache is the KV memory of one replica. As in vLLM, running sequences share the texts that they have in common, and
// free memory keeps the texts of ended sequences. The least recently used text is evicted first, from its end.
type textCache struct {
	byName     map[uint64]*text
	idle       list.List // of the texts without users, oldest first
	idleTokens int
}

// text is a part of a prompt in memory.
type text struct {
	tokens int
	users  int
	place  *list.Element // in textCache.idle
}

// heldPart is a part of a sequence's prompt, and its text while the sequence runs.
type heldPart struct {
	Part
	text *text
}

// inUse returns the tokens of a sequence's shared prefixes that running sequences already hold.
func (c *textCache) inUse(s *Sequence) (tokens int) {
	for _, p := range s.parts[:len(s.parts)-1] {
		if t := c.byName[p.Name]; t != nil && t.users > 0 {
			tokens += t.tokens
		}
	}
	return tokens
}

// start holds the texts of a sequence, and returns how many leading tokens of its prompt were in memory.
func (c *textCache) start(s *Sequence) (cached int) {
	before := 0
	for i := range s.parts {
		p := &s.parts[i]
		p.text = c.hold(p.Name)
		if cached == before {
			cached += min(p.Repeated, p.text.tokens)
		}
		p.text.tokens = p.Tokens
		before += p.Tokens
	}
	return min(cached, s.Prompt-1)
}

// hold adds a user to the named text. The name 0 stands for a text that no other sequence has.
func (c *textCache) hold(name uint64) *text {
	t := c.byName[name]
	if t == nil {
		t = new(text)
	}
	if c.byName == nil {
		c.byName = map[uint64]*text{}
	}
	if name != 0 {
		c.byName[name] = t
	}
	if t.place != nil {
		c.idle.Remove(t.place)
		c.idleTokens -= t.tokens
		t.place = nil
	}
	t.users++
	return t
}

// end leaves the texts of a sequence in free memory. Its later parts are evicted first.
func (c *textCache) end(s *Sequence) {
	for _, p := range slices.Backward(s.parts) {
		t := p.text
		t.users--
		if t.users == 0 && t.tokens > 0 {
			t.place = c.idle.PushBack(t)
			c.idleTokens += t.tokens
		}
	}
}

// shrink evicts idle texts until they fit in so many tokens.
func (c *textCache) shrink(free int) {
	for c.idleTokens > free {
		oldest := c.idle.Front().Value.(*text)
		evicted := min(oldest.tokens, c.idleTokens-free)
		oldest.tokens -= evicted
		c.idleTokens -= evicted
		if oldest.tokens == 0 {
			c.idle.Remove(oldest.place)
			oldest.place = nil
		}
	}
}
