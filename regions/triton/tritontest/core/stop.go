package core

import (
	"encoding/json"
	"strings"
	"unicode/utf8"
)

// Stops reads a stop string or a list of them.
func Stops(raw json.RawMessage) []string {
	var all, out []string
	if one := asString(raw); one != "" {
		all = []string{one}
	} else if json.Unmarshal(raw, &all) != nil {
		return nil
	}
	for _, s := range all {
		if s != "" {
			out = append(out, s)
		}
	}
	return out
}

// buffer holds back the end of a text as vLLM does: as many characters as could
// be all but the last of a stop string, until the text has ended.
type buffer struct {
	stop []string
	keep int    // characters held back
	held string // a stop string that appears has begun here at the earliest
}

func newBuffer(stop []string) *buffer {
	b := &buffer{stop: stop}
	for _, s := range stop {
		b.keep = max(b.keep, utf8.RuneCountInString(s)-1)
	}
	return b
}

// add takes what was generated and returns what may be seen of the text now. It
// tells whether a stop string has appeared: from there on nothing is ever seen.
func (b *buffer) add(piece string, last bool) (string, bool) {
	b.held += piece
	end, hit := len(b.held), false
	for _, s := range b.stop {
		if at := strings.Index(b.held, s); at >= 0 {
			end, hit = min(end, at), true
		}
	}
	if !hit && !last {
		for range b.keep {
			_, size := utf8.DecodeLastRuneInString(b.held[:end])
			end -= size
		}
	}
	seen := b.held[:end]
	b.held = b.held[end:]
	return seen, hit
}
