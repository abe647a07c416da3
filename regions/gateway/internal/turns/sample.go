package turns

import (
	"bytes"
	"io"

	"github.com/cespare/xxhash/v2"
)

const (
	// sampleBytes is how much text is hashed at each end of a JSON value.
	sampleBytes = 256

	// windowBytes is how much of the value is read to find that text.
	windowBytes = 768
)

// sampler hashes the JSON values of one body.
type sampler struct {
	body   io.ReaderAt
	window [windowBytes]byte
}

// hash returns a hash of the text at both ends of a value, and of the distance between them.
func (s *sampler) hash(value span) uint64 {
	size := min(value.end-value.start, windowBytes)
	head, headBytes := hashStart(s.read(value.start, size))
	if int64(headBytes) == value.end-value.start {
		return head
	}
	tail, tailBytes := hashEnd(s.read(value.end-size, size))
	between := max(0, value.end-value.start-int64(headBytes+tailBytes))
	return mix(mix(head, tail), uint64(between))
}

func (s *sampler) read(offset, size int64) []byte {
	n, _ := s.body.ReadAt(s.window[:size], offset) // a body that cannot be read is not sent either
	return s.window[:n]
}

// hashStart hashes the first sampleBytes of text in a window, and returns how many bytes hold them.
func hashStart(window []byte) (hash uint64, used int) {
	for room := sampleBytes; used < len(window); used++ {
		piece, _, _ := bytes.Cut(window[used:], []byte{'"'})
		if isText(piece) {
			if len(piece) >= room {
				return mix(hash, xxhash.Sum64(piece[:room])), used + room
			}
			hash = mix(hash, xxhash.Sum64(piece))
			room -= len(piece)
		}
		used += len(piece)
	}
	return hash, len(window)
}

// hashEnd is like hashStart for the last bytes.
func hashEnd(window []byte) (hash uint64, used int) {
	for room := sampleBytes; used < len(window); used++ {
		rest := window[:len(window)-used]
		piece := rest[lastQuote(rest)+1:]
		if isText(piece) {
			if len(piece) >= room {
				return mix(hash, xxhash.Sum64(piece[len(piece)-room:])), used + room
			}
			hash = mix(hash, xxhash.Sum64(piece))
			room -= len(piece)
		}
		used += len(piece)
	}
	return hash, len(window)
}

// lastQuote returns the offset of the last quote in p, or -1. Only a forward search uses vectors, so it rules out
// blocks with that.
func lastQuote(p []byte) int {
	const block = 64
	for len(p) > block && bytes.IndexByte(p[len(p)-block:], '"') < 0 {
		p = p[:len(p)-block]
	}
	return bytes.LastIndexByte(p, '"')
}

// billingHeader begins a system text that some coding agents change in each request.
const billingHeader = "x-anthropic-billing-header:"

// isText reports whether the bytes between two quotes stay the same in later turns. Clients move a cache_control marker
// to the newest message, and turn its content from a string into a list of parts for that.
func isText(piece []byte) bool {
	switch string(piece) {
	case "type", "text", "cache_control", "ephemeral", "ttl", "5m", "1h":
		return false
	}
	for _, c := range piece {
		switch c {
		case '{', '}', '[', ']', ':', ',', ' ', '\t', '\r', '\n':
		default:
			return !bytes.HasPrefix(piece, []byte(billingHeader))
		}
	}
	return false
}
