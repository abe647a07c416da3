package executor

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"
)

// Stops decodes a JSON stop string or a list of them.
func Stops(raw json.RawMessage) []string {
	var all []string
	if one := asString(raw); one != "" {
		all = []string{one}
	} else if json.Unmarshal(raw, &all) != nil {
		return nil
	}
	return slices.DeleteFunc(all, func(s string) bool { return s == "" })
}

// stopBuffer withholds trailing text that could begin a stop string, as vLLM does. Until
// generation ends, it keeps one character fewer than the longest stop string.
type stopBuffer struct {
	stop []string
	keep int    // characters held back
	held string // text not yet released; a stop string cannot begin earlier
}

func newStopBuffer(stop []string) *stopBuffer {
	b := &stopBuffer{stop: stop}
	for _, s := range stop {
		b.keep = max(b.keep, utf8.RuneCountInString(s)-1)
	}
	return b
}

// add appends generated text and returns the part that is safe to send. It also reports whether
// a stop string matched; text from the match onward is never released.
func (b *stopBuffer) add(piece string, last bool) (string, bool) {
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
