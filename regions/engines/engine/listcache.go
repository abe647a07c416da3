package engine

import (
	"bytes"
	"hash/maphash"
)

// ListCache spares a server's model list from being parsed again while it stays the same. vLLM's list differs in every
// response, in its times and permission IDs, but those keep their length and so their positions.
//
// The zero value is empty. A ListCache is immutable.
type ListCache struct {
	list     List
	size     int
	volatile []span // ascending
	hash     uint64 // of the other bytes
}

// span is a range of bytes.
type span struct{ start, end int }

var listSeed = maphash.MakeSeed()

// List returns the cached list, which must not be modified.
func (c *ListCache) List() List { return c.list }

// Update returns the cache for a response at [ModelsPath]: c itself if the list is unchanged. c may be nil.
func (c *ListCache) Update(body []byte) (*ListCache, error) {
	if c != nil && len(body) == c.size && hashWithout(body, c.volatile) == c.hash {
		return c, nil
	}
	list, err := ParseModels(body)
	if err != nil {
		return nil, err
	}
	volatile := findVolatile(body)
	return &ListCache{list: list, size: len(body), volatile: volatile, hash: hashWithout(body, volatile)}, nil
}

// hashWithout hashes the bytes outside the given spans.
func hashWithout(body []byte, skipped []span) (sum uint64) {
	const oddMultiplier = 0x9e3779b97f4a7c15 // makes the order of the parts count
	start := 0
	for _, s := range skipped {
		sum = sum*oddMultiplier + maphash.Bytes(listSeed, body[start:s.start])
		start = s.end
	}
	return sum*oddMultiplier + maphash.Bytes(listSeed, body[start:])
}

// volatileFields are the texts, without spaces, that precede a value that may change, and the bytes of such a value.
var volatileFields = [...]struct{ prefix, alphabet string }{
	{`"created":`, "0123456789"},
	{`"permission":[{"id":"modelperm-`, "0123456789abcdef"},
}

// findVolatile returns the positions of the values of volatileFields.
func findVolatile(body []byte) (spans []span) {
	for i := 0; i < len(body); i++ {
		if body[i] != '"' {
			continue
		}
		for _, field := range volatileFields {
			if value, found := cutSpaced(body[i:], field.prefix); found {
				rest := bytes.TrimLeft(value, field.alphabet)
				spans = append(spans, span{len(body) - len(value), len(body) - len(rest)})
				i = len(body) - len(rest) - 1
				break
			}
		}
	}
	return spans
}

// cutSpaced is like [bytes.CutPrefix], but allows a space after each colon.
func cutSpaced(text []byte, prefix string) (rest []byte, found bool) {
	for i := range len(prefix) {
		if len(text) == 0 || text[0] != prefix[i] {
			return nil, false
		}
		if text = text[1:]; prefix[i] == ':' {
			text = bytes.TrimPrefix(text, []byte(" "))
		}
	}
	return text, true
}
