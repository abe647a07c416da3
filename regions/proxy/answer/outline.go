package answer

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"io"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/formats/jsontext"
	"github.com/rhumb-lb/rhumb/internal/transport/spool"
)

const (
	// maxInline is the size in bytes above which a value is replaced by a
	// placeholder in an outline.
	maxInline = 4 << 10
	// maxOutline is the maximum size of an outline's text in bytes.
	maxOutline = 512 << 10
	// maxGaps bounds the number of values replaced by placeholders. It is twice package resume's
	// limit of 64 keys per object, enough for every key of the request and of its nested
	// parameters.
	maxGaps = 128
)

// alwaysInline lists the parameters that package resume needs to read.
var alwaysInline = []string{"stop", "stop_words", "stop_sequences", "sampling_param_stop", "sampling_parameters", "include", "rhumb_output"}

// outline is a JSON request whose large values are replaced by short placeholders
// of the same type. Package resume edits the outline, and expand puts the values
// back, so a prompt is never held in memory.
type outline struct {
	text    []byte // nil if the request has no outline
	content *io.SectionReader
	gaps    []gap
}

// gap is the content of a string, array or object that an outline replaces with
// a placeholder.
type gap struct {
	placeholder []byte // includes a random string, so that expand can find it in edited text
	from, to    int64
}

// newOutline builds an outline in one pass over content. It leaves the validation of large values
// to the pod.
func newOutline(content *io.SectionReader) outline {
	s := outliner{outline: outline{content: content}}
	if content.Size() > maxInline {
		s.in = spool.Parts{Content: content, End: content.Size()}
		s.members(func(name string) {
			if name == "parameters" && s.peek() == '{' {
				s.members(s.elide)
			} else {
				s.elide(name)
			}
		})
		s.in.Close()
	}
	if s.copyTo(content.Size()); s.failed {
		return outline{}
	}
	return s.outline
}

// expand restores the original values in text, a possibly edited copy of the outline. It returns
// the result and its size.
func (o outline) expand(text []byte) (io.Reader, int64) {
	var pieces []piece
	size := int64(len(text))
	for _, g := range o.gaps { // one pass suffices, because edits keep the order of members
		if before, after, found := bytes.Cut(text, g.placeholder); found {
			pieces = append(pieces, piece{before, g.from, g.to})
			size += g.to - g.from - int64(len(g.placeholder))
			text = after
		}
	}
	if pieces == nil {
		return bytes.NewReader(text), size
	}
	return &expansion{o.content, append(pieces, piece{text: text})}, size
}

// outliner builds an outline by scanning JSON in constant memory.
type outliner struct {
	outline
	in     spool.Parts
	unread []byte // of the current part
	at     int64  // offset of the next byte
	copied int64  // offset up to which text is complete
	short  []byte // beginning of the latest string
	failed bool
}

// hasMore reports whether a byte follows. Otherwise the scan has failed.
func (s *outliner) hasMore() bool {
	if len(s.unread) == 0 && !s.failed {
		var err error
		s.unread, err = s.in.Next()
		s.failed = err != nil
	}
	return !s.failed
}

func (s *outliner) skip(n int) { s.unread, s.at = s.unread[n:], s.at+int64(n) }

func (s *outliner) next() (c byte) {
	if s.hasMore() {
		c = s.unread[0]
		s.skip(1)
	}
	return c
}

// peek skips white space and returns the next byte without consuming it.
func (s *outliner) peek() byte {
	for ; s.hasMore(); s.skip(1) {
		if c := s.unread[0]; c > ' ' {
			return c
		}
	}
	return 0
}

// accept consumes c if it comes next.
func (s *outliner) accept(c byte) bool { return s.peek() == c && s.next() == c }

func (s *outliner) expect(c byte) { s.failed = !s.accept(c) || s.failed }

func (s *outliner) skipString() {
	s.expect('"')
	s.short = append(s.short[:0], '"')
	for escaped := false; !s.failed; {
		if !escaped {
			n := jsontext.StringRun(s.unread)
			s.short = append(s.short, s.unread[:min(n, 128-len(s.short))]...)
			s.skip(n)
		}
		c := s.next()
		if len(s.short) < 128 {
			s.short = append(s.short, c)
		}
		if c == '"' && !escaped {
			return
		}
		escaped = c == '\\' && !escaped
	}
}

// word consumes a string and returns it, or "" if it is long.
func (s *outliner) word() string {
	s.skipString()
	if n := len(s.short); n > 1 && s.short[n-1] == '"' && bytes.IndexByte(s.short, '\\') < 0 {
		return string(s.short[1 : n-1])
	}
	var decoded string
	_ = json.Unmarshal(s.short, &decoded) // a truncated string leaves decoded empty
	return decoded
}

// skipValue consumes a member's value.
func (s *outliner) skipValue() {
	for depth := 0; !s.failed; {
		switch c := s.peek(); {
		case depth == 0 && (c == ',' || c == '}' || c == ']'):
			return
		case c == '"':
			s.skipString()
		case c == '{' || c == '[':
			s.next()
			depth++
		case c == '}' || c == ']':
			s.next()
			depth--
		default:
			s.next()
			continue
		}
		if depth == 0 {
			return
		}
	}
}

// list consumes an array or object, calling item to consume each element.
func (s *outliner) list(open, end byte, item func()) {
	s.expect(open)
	for more := s.peek() != end; more && !s.failed; more = s.accept(',') {
		item()
	}
	s.expect(end)
}

// members consumes an object, calling value to consume each member's value.
func (s *outliner) members(value func(name string)) {
	s.list('{', '}', func() {
		name := s.word()
		s.expect(':')
		value(name)
	})
}

// lastMessage consumes a list of messages and returns the role and type of the last one.
func (s *outliner) lastMessage() (role, kind string) {
	s.list('[', ']', func() {
		role, kind = "", ""
		s.members(func(name string) {
			switch {
			case name == "role":
				role = s.word()
			case name == "type" && s.peek() == '"':
				kind = s.word()
			default:
				s.skipValue()
			}
		})
	})
	return role, kind
}

// elide consumes a member's value and, if the value is large, replaces it with
// a placeholder.
func (s *outliner) elide(name string) {
	kind := s.peek()
	from, role, lastType := s.at, "", ""
	if (name == "messages" || name == "input") && kind == '[' {
		role, lastType = s.lastMessage()
	} else {
		s.skipValue()
	}
	if s.at-from <= maxInline || slices.Contains(alwaysInline, name) {
		return
	}
	placeholder := []byte(rand.Text())
	switch kind {
	case '"':
	case '[':
		placeholder, _ = json.Marshal(map[string]string{"role": role, "type": lastType, "content": string(placeholder)}) // cannot fail
	case '{':
		placeholder = []byte(`"` + string(placeholder) + `":0`)
	default:
		return
	}
	s.copyTo(from + 1)
	s.text, s.copied = append(s.text, placeholder...), s.at-1
	s.gaps = append(s.gaps, gap{placeholder, from + 1, s.at - 1})
}

// copyTo extends the text up to an offset of the content.
func (s *outliner) copyTo(offset int64) {
	have, n := len(s.text), offset-s.copied
	if s.failed = s.failed || int64(have)+n > maxOutline || len(s.gaps) > maxGaps; s.failed {
		return
	}
	s.text = append(s.text, make([]byte, n)...)
	read, _ := s.content.ReadAt(s.text[have:], s.copied)
	s.failed = int64(read) < n
}
