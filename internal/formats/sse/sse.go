// Package sse splits a stream of server-sent events (WHATWG HTML, section 9.2) into events
// without changing any byte.
//
// An event includes its terminating blank line, comments, unknown fields and original line
// endings, so concatenating the events reproduces the stream.
package sse

import (
	"bytes"
	"errors"
)

// ErrTooLong is returned for an event that exceeds the Splitter's limit.
var ErrTooLong = errors.New("server-sent event exceeds the size limit")

// Splitter splits a stream into events regardless of read boundaries. It buffers at most one
// incomplete event. It is not safe for concurrent use.
type Splitter struct {
	longest int
	kept    []byte // buffered input, starting at the next event
	spare   []byte // buffer to use again once kept is empty
	seen    int    // bytes of kept already scanned
	line    lineEnd
	// filled means that the current line is not empty. wait means that the line ended with a CR,
	// which an LF may still follow.
	filled, wait bool
}

// lineEnd is the terminator of the previous line.
type lineEnd uint8

const (
	noLine lineEnd = iota
	byLF
	byCR
	byCRLF
)

// NewSplitter returns a Splitter for events of at most longest bytes.
func NewSplitter(longest int) *Splitter { return &Splitter{longest: longest} }

// Feed copies p into the buffer. Call [Splitter.Next] until it returns nil before feeding
// again.
func (s *Splitter) Feed(p []byte) {
	if len(s.kept) > 0 || len(p) > maxSpare {
		s.kept = append(s.kept, p...)
		return
	}
	s.spare = append(s.spare[:0], p...)
	s.kept = s.spare
}

// maxSpare is the size of the largest input whose buffer is kept for the life of the stream.
const maxSpare = 1 << 10

// Next returns the next complete event, or nil. The event is valid until the next Feed.
// ErrTooLong persists until [Splitter.Drain]; [Splitter.Rest] returns the unconsumed bytes.
func (s *Splitter) Next() ([]byte, error) {
	for s.seen < len(s.kept) && s.seen < s.longest {
		if n := lineLength(s.kept[s.seen:min(len(s.kept), s.longest)]); n > 0 && !s.wait {
			s.seen, s.filled = s.seen+n, true
			continue
		}
		if end := s.step(s.kept[s.seen]); end > 0 {
			event := s.kept[:end:end]
			s.kept = s.kept[end:]
			s.seen, s.line, s.filled, s.wait = 0, noLine, false, false
			return event, nil
		}
	}
	if s.seen >= s.longest {
		return nil, ErrTooLong
	}
	if len(s.kept) == 0 {
		s.kept = nil // do not retain a burst's buffer for the life of the stream
	}
	return nil, nil
}

// lineLength returns the number of bytes before the first CR or LF in p.
func lineLength(p []byte) int {
	// Search a bounded window, so that text with only CRs does not take quadratic time.
	const window = 512
	for at := 0; at < len(p); at += window {
		part := p[at:min(len(p), at+window)]
		lf := bytes.IndexByte(part, '\n')
		if lf >= 0 {
			part = part[:lf]
		}
		if cr := bytes.IndexByte(part, '\r'); cr >= 0 {
			return at + cr
		}
		if lf >= 0 {
			return at + lf
		}
	}
	return len(p)
}

// step scans one byte and returns the event's end offset, or 0 if it continues.
//
// A blank line that ends with CR waits for an LF only if the previous line had one. CRLF events
// are thus never split, and CR events never delayed. The choice depends only on earlier bytes,
// not on read boundaries.
func (s *Splitter) step(b byte) int {
	if s.wait {
		s.wait = false
		blank := !s.filled
		s.filled = false
		if b == '\n' {
			s.seen++
			if s.line = byCRLF; blank {
				return s.seen
			}
			return 0
		}
		if s.line = byCR; blank {
			return s.seen
		}
	}
	s.seen++
	switch b {
	case '\n':
		blank := !s.filled
		s.line, s.filled = byLF, false
		if blank {
			return s.seen
		}
	case '\r':
		if !s.filled && s.line != byCRLF && s.line != noLine {
			return s.seen
		}
		s.wait = true
	default:
		s.filled = true
	}
	return 0
}

// Drain removes and returns the beginning of an event for which Next has returned
// ErrTooLong. Next then continues with the remainder of that event.
func (s *Splitter) Drain() []byte {
	n := max(0, s.seen-1) // one byte stays, so that the remainder is never empty
	head := s.kept[:n:n]
	s.kept, s.seen = s.kept[n:], s.seen-n
	return head
}

// Rest returns the buffered bytes that do not form a complete event.
func (s *Splitter) Rest() []byte { return s.kept }

// Event is a parsed event.
type Event struct {
	// Data is the data lines, joined with LF; nil if there are none.
	Data []byte
	// From and To are the offsets of Data in an event with exactly one data line. Otherwise both
	// are 0.
	From, To int
	// Silent means that the event has only comments and blank lines, which clients ignore.
	Silent bool
	// Named means that the event has fields other than data, such as event, id or retry.
	Named bool
}

// Parse parses an event. With one data line, Data aliases the input.
func Parse(event []byte) Event {
	e := Event{Silent: true}
	lines := 0
	for at := 0; at < len(event); {
		end := at + lineLength(event[at:])
		line := event[at:end]
		name, _, _ := bytes.Cut(line, []byte(":"))
		switch {
		case len(line) == 0, line[0] == ':':
		case string(name) == "data":
			e.Silent = false
			from := min(at+len("data:"), end)
			if from < end && event[from] == ' ' {
				from++
			}
			if lines++; lines == 1 {
				e.Data = event[from:end:end]
				if len(line) > len(name) { // a bare "data" line has no place to insert a value
					e.From, e.To = from, end
				}
			} else {
				e.Data = append(append(bytes.Clone(e.Data), '\n'), event[from:end]...)
				e.From, e.To = 0, 0
			}
		default:
			e.Silent, e.Named = false, true
		}
		at = end + 1
	}
	return e
}

// Append appends a data event to b. data must not contain line breaks.
func Append(b, data []byte) []byte {
	return append(append(append(b, "data: "...), data...), "\n\n"...)
}
