package scorecard

import "container/list"

// prefixCache is the KV memory of one scheduler. As in vLLM, running jobs share the texts that they have in common, and
// free memory keeps the texts of ended jobs. The least recently used text is evicted first, from its end.
type prefixCache struct {
	documents  map[uint64]*text
	histories  map[uint64]*text // by conversation
	idle       list.List        // of the texts without users, oldest first
	idleTokens int
}

// text is a part of a prompt in memory.
type text struct {
	tokens int
	users  int
	place  *list.Element // in prefixCache.idle
}

func newPrefixCache() *prefixCache {
	return &prefixCache{documents: map[uint64]*text{}, histories: map[uint64]*text{}}
}

// inUse returns the tokens of a call's prompt that running jobs already hold.
func (c *prefixCache) inUse(call call) int {
	if t := c.documents[call.document]; t != nil && t.users > 0 {
		return t.tokens
	}
	return 0
}

// start holds the texts of a job, and returns how many leading tokens of its prompt were in memory.
func (c *prefixCache) start(j *job) (cached int) {
	j.heldDocument = c.hold(c.documents, j.document)
	j.heldHistory = c.hold(c.histories, j.conversation)
	cached = j.heldDocument.tokens
	if cached == j.shared {
		cached += min(j.history, j.heldHistory.tokens)
	}
	j.heldDocument.tokens = j.shared
	j.heldHistory.tokens = j.prompt - j.shared
	return min(cached, j.prompt-1)
}

// hold adds a user to the named text. The name 0 stands for a text that no other call has.
func (c *prefixCache) hold(texts map[uint64]*text, name uint64) *text {
	t := texts[name]
	if t == nil {
		t = new(text)
	}
	if name != 0 {
		texts[name] = t
	}
	if t.place != nil {
		c.idle.Remove(t.place)
		c.idleTokens -= t.tokens
		t.place = nil
	}
	t.users++
	return t
}

// end leaves the texts of a job in free memory.
func (c *prefixCache) end(j *job) {
	for _, t := range [...]*text{j.heldHistory, j.heldDocument} {
		t.users--
		if t.users == 0 && t.tokens > 0 {
			t.place = c.idle.PushBack(t)
			c.idleTokens += t.tokens
		}
	}
}

// shrink evicts idle texts until they fit in so many tokens.
func (c *prefixCache) shrink(free int) {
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
