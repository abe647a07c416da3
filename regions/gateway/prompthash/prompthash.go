// Package prompthash hashes the JSON of a prompt so that texts which an engine reads alike get the same blocks.
//
// Between two turns, clients move a cache_control marker to the newest message, and for that they turn its content from
// a string into a list of parts. The hash therefore leaves out punctuation and the words of those two forms.
package prompthash

import (
	"bytes"

	"github.com/rhumb-lb/rhumb/internal/formats/jsontext"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
)

// billingHeader begins a system text that some coding agents change in each request.
const billingHeader = "x-anthropic-billing-header:"

// separator follows each string. It is as long as the usual punctuation, so that blocks cover about as many bytes as
// the JSON has.
var separator = []byte(`","`)

var punctuation = jsontext.NewSet("{}[]:, \t\r\n")

// position is the part of the JSON text in which the next byte is.
type position uint8

const (
	betweenValues position = iota
	inNumber               // or in true, false or null
	inStringStart          // too little of the string is known to decide whether it counts
	inText
	inBillingHeader
)

// Hasher is an io.Writer for the JSON values of one prompt. The zero value is ready to use.
type Hasher struct {
	blocks   prefix.Hasher
	position position
	escaped  bool // the previous byte began an escape sequence
	start    [len(billingHeader)]byte
	started  int // bytes in start
}

// Expect is like [prefix.Hasher.Expect].
func (h *Hasher) Expect(size int) { h.blocks.Expect(size) }

// Blocks returns the hashes of the complete blocks, as [prefix.Hasher.Blocks] does.
func (h *Hasher) Blocks() []uint64 { return h.blocks.Blocks() }

// Write adds the next bytes of JSON text. It never fails.
func (h *Hasher) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		if h.position == betweenValues || h.position == inNumber {
			rest = h.readOutsideStrings(rest)
			continue
		}
		end := h.findClosingQuote(rest)
		h.addContent(rest[:end])
		if end == len(rest) {
			break
		}
		h.endString()
		rest = rest[end+1:]
	}
	return len(p), nil
}

// readOutsideStrings returns the bytes after the next opening quote. It hashes the numbers before that quote, such as
// token IDs.
func (h *Hasher) readOutsideStrings(p []byte) []byte {
	for len(p) > 0 {
		number := 0
		for number < len(p) && p[number] != '"' && !punctuation.Has(p[number]) {
			number++
		}
		switch {
		case number > 0:
			h.hash(p[:number])
			h.position = inNumber
			p = p[number:]
		case h.position == inNumber:
			h.hash(separator[:1])
			h.position = betweenValues
		case p[0] == '"':
			h.position = inStringStart
			h.started = 0
			return p[1:]
		default:
			p = p[1:]
		}
	}
	return nil
}

// findClosingQuote returns the offset at which the current string ends, or len(p) if it goes on.
func (h *Hasher) findClosingQuote(p []byte) int {
	if quote := bytes.IndexByte(p, '"'); quote > 0 && p[quote-1] != '\\' { // far quicker than reading the escapes
		h.escaped = false
		return quote
	}
	for at := 0; at < len(p); at++ {
		if h.escaped {
			h.escaped = false
			continue
		}
		at += jsontext.StringRun(p[at:])
		if at == len(p) || p[at] == '"' {
			return at
		}
		h.escaped = p[at] == '\\'
	}
	return len(p)
}

// addContent takes the next bytes of a string.
func (h *Hasher) addContent(p []byte) {
	if h.position == inStringStart {
		copied := copy(h.start[h.started:], p)
		h.started += copied
		p = p[copied:]
		switch {
		case h.started < len(h.start):
		case string(h.start[:]) == billingHeader:
			h.position = inBillingHeader
		default:
			h.hash(h.start[:])
			h.position = inText
		}
	}
	if h.position == inText {
		h.hash(p)
	}
}

func (h *Hasher) endString() {
	if short := h.start[:h.started]; h.position == inStringStart && !isMarkup(short) {
		h.hash(short)
		h.position = inText
	}
	if h.position == inText {
		h.hash(separator)
	}
	h.position = betweenValues
}

// isMarkup reports whether a string belongs to a text part or to a cache_control marker.
func isMarkup(s []byte) bool {
	switch string(s) {
	case "type", "text", "cache_control", "ephemeral", "ttl", "5m", "1h":
		return true
	default:
		return false
	}
}

func (h *Hasher) hash(p []byte) {
	_, _ = h.blocks.Write(p) // never fails
}
