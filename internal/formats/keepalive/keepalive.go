// Package keepalive chooses the bytes that keep a silent event stream alive without changing what its client reads.
//
// A comment will not do. Alone it is an event without data, on which openai-go before 3.43 fails. As the first line of
// the next event, it makes readers such as vllm bench serve skip that event. An empty chunk would be timed as a token,
// and give its ID to the accumulated response. Most keep-alives therefore begin the next event early.
package keepalive

import (
	"bytes"
	"slices"
	"strings"
)

// The comments that one proxy sends to another. They have no blank line, and so arrive with the next event; see [Trim].
const (
	Line       = ": keep-alive\n"
	CopyDemand = ": rhumb-copy\n"
)

// Comment is a keep-alive that is an event of its own.
const Comment = Line + "\n"

// Style is the form of an API's keep-alives.
type Style struct {
	opening string // begins the next event; "" if a keep-alive leaves no event open
	repeat  string // every other keep-alive
	empty   string // makes an open JSON object an event without content; "" if opening has no such object
}

// ToProxy returns the style for another Rhumb proxy, which tells keep-alives from output by their being comments.
func ToProxy() Style { return Style{repeat: Line} }

// InLines returns the style for a stream of JSON lines, whoever reads it. That format has no comments, and Ollama's
// clients fail on an empty line, so white space begins the next line.
func InLines() Style { return Style{repeat: " "} }

// ToClient returns the style for a client of the given path.
func ToClient(path string) Style {
	switch {
	case path == "/v1/chat/completions":
		return padded(`"choices":[{"index":0,"delta":{"content":""},"finish_reason":null}]`)
	case path == "/v1/completions":
		return padded(`"choices":[{"index":0,"text":"","finish_reason":null}]`)
	case strings.HasSuffix(path, "/generate_stream"):
		return padded(`"text_output":""`)
	case strings.HasPrefix(path, "/v1/audio/"):
		return padded("")
	case path == "/v1/messages":
		return Style{repeat: "event: ping\ndata: {\"type\":\"ping\"}\n\n"}
	case strings.HasPrefix(path+"/", "/v1/responses/"), strings.HasPrefix(path, "/v1/images/"):
		// The next event's own name replaces this one. Several SDKs reject a whole event of this type.
		const name = "event: keepalive\n"
		return Style{opening: name, repeat: name}
	default: // the events need not be JSON
		return Style{repeat: Comment}
	}
}

// padded returns a style that opens the next event's JSON object and adds white space to it.
func padded(emptyMembers string) Style {
	return Style{opening: "data: {", repeat: " ", empty: emptyMembers + "}\n\n"}
}

// Stream merges keep-alives with the events of one response. Each method returns the bytes to send.
type Stream struct {
	Style Style
	open  bool // a keep-alive has begun the next event
}

// Ping returns a keep-alive. It must not be called in the middle of one of the response's events.
func (s *Stream) Ping() []byte {
	if s.open || s.Style.opening == "" {
		return []byte(s.Style.repeat)
	}
	s.open = true
	return []byte(s.Style.opening)
}

// Events adapts the response's next events to the keep-alives before them.
func (s *Stream) Events(events []byte) []byte {
	if !s.open {
		return events
	}
	if events = skipComments(events); len(events) == 0 {
		return s.Ping()
	}
	if members, ok := cutObjectStart(events); ok && s.Style.empty != "" {
		s.open = false
		return members
	}
	return slices.Concat(s.End(), events)
}

// End completes a JSON object that a keep-alive has opened.
func (s *Stream) End() []byte {
	if !s.open {
		return nil
	}
	s.open = false
	return []byte(s.Style.empty)
}

// skipComments removes the leading comments and blank lines.
func skipComments(p []byte) []byte {
	for {
		if p = bytes.TrimLeft(p, "\r\n"); len(p) == 0 || p[0] != ':' {
			return p
		}
		end := bytes.IndexAny(p, "\r\n")
		if end < 0 {
			return nil
		}
		p = p[end:]
	}
}

// cutObjectStart returns what follows the opening brace, if p begins with a data line that has a JSON object.
func cutObjectStart(p []byte) ([]byte, bool) {
	data, ok := bytes.CutPrefix(p, []byte("data:"))
	if !ok {
		return nil, false
	}
	return bytes.CutPrefix(bytes.TrimLeft(data, " "), []byte("{"))
}

// Trim removes another proxy's comments from the start of an event, unless it has nothing else.
func Trim(event []byte) []byte {
	for len(event) > 0 && event[0] == ':' {
		rest, ok := bytes.CutPrefix(event, []byte(Line))
		if !ok {
			rest, ok = bytes.CutPrefix(event, []byte(CopyDemand))
		}
		if !ok || len(bytes.TrimLeft(rest, "\r\n")) == 0 {
			break
		}
		event = rest
	}
	return event
}
