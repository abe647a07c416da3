// Package turns finds the points of a prompt at which an earlier turn of its conversation may have ended. A turn repeats
// the previous request's messages and adds some, whereas requests that only share a system prompt differ in their last
// message. The package reads a bounded part of a prompt, however long that is.
package turns

import (
	"io"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/internal/fields"
	"github.com/rhumb-lb/rhumb/regions/prefix"
)

const (
	// opening is how many of the first messages count in all hashes. They reach past the system messages.
	opening = 4

	// latest is how many of the last messages are read. It allows for a turn that adds a dozen tool results.
	latest = 16
)

// span is a range of bytes in a body.
type span struct{ start, end int64 }

// Messages holds the places of a prompt's first and last messages. The zero value has none.
type Messages struct {
	count int
	first [opening]span
	last  [latest]span // a ring
}

// Add records the offsets of the next message.
func (m *Messages) Add(start, end int64) {
	if m.count < opening {
		m.first[m.count] = span{start, end}
	}
	m.last[m.count%latest] = span{start, end}
	m.count++
}

// addBlocks treats the complete blocks of a plain prompt as its messages.
func (m *Messages) addBlocks(prompt span) {
	for n := 0; prefix.Bytes(n) < prefix.Bytes(n+1); n++ {
		end := prompt.start + int64(prefix.Bytes(n+1))
		if end >= prompt.end {
			return
		}
		m.Add(prompt.start+int64(prefix.Bytes(n)), end)
	}
}

// Turns returns [regions.Request.Turns] for a body with the given fields, whose text has promptBytes in all.
func (m *Messages) Turns(body io.ReaderAt, f *fields.Request, promptBytes int) []regions.Turn {
	var prompt span // the last, if there are several
	for start, end := range f.Texts(fields.Prompt) {
		prompt = span{start, end}
	}
	if m.count == 0 {
		m.addBlocks(prompt)
	}
	if m.count == 0 {
		return nil
	}
	s := &sampler{body: body}
	var head uint64
	for start, end := range f.Texts(fields.Context) {
		head += s.hash(span{start, end}) // the order of the fields does not matter
	}
	out := make([]regions.Turn, 0, min(m.count, opening+latest))
	add := func(hash uint64, message span) {
		after := int(max(0, prompt.end-message.end))
		out = append(out, regions.Turn{Hash: hash, Bytes: max(0, promptBytes-after)})
	}
	for _, message := range m.first[:min(m.count, opening)] {
		head = mix(head, s.hash(message))
		add(head, message)
	}
	// A later point also depends on the reply before it, since many conversations say "go on" in the same place.
	var previous uint64
	oldest := max(opening, m.count-latest)
	for i := oldest; i < m.count; i++ {
		message := m.last[i%latest]
		own := s.hash(message)
		if i > oldest || i == opening {
			add(mix(mix(mix(head, uint64(i)), previous), own), message)
		}
		previous = own
	}
	return out
}

// mix adds a value to a hash, with the multipliers of SplitMix64.
func mix(hash, value uint64) uint64 {
	hash = (hash*0x9e3779b97f4a7c15 + value) * 0xbf58476d1ce4e5b9
	return hash ^ hash>>31
}
