package meter

import (
	"cmp"

	"github.com/rhumb-lb/rhumb/internal/formats/jsontext"
)

// maxCount is the largest token count that is believed. It keeps sums far from overflow.
const maxCount = 1 << 30

// field is one of the counts that engines report.
type field uint8

const (
	noField field = iota
	fieldInput
	fieldPrompt // OpenAI's input, which includes the cached tokens
	fieldOutput
	fieldTotal
	fieldCached     // OpenAI's cached tokens, which are part of the input
	fieldCacheRead  // Anthropic's tokens read from the cache, which are not part of the input
	fieldCacheWrite // Anthropic's tokens written to the cache, which are not part of the input
	fieldEvaluated  // llama.cpp's prompt tokens that were not cached
	fieldReused     // llama.cpp's prompt tokens that were cached
	fieldPredicted  // llama.cpp's output tokens
	fields
)

func (f field) isOfPrompt() bool { return f != fieldOutput && f != fieldTotal && f != fieldPredicted }

// scope identifies a JSON object that may hold counts. Counts are accepted only at the paths where
// engines put them, because other parts of a response, such as the arguments of a tool call, are
// under the client's control.
type scope uint8

const (
	inOther   scope = iota
	inTop           // the whole document
	inWrapper       // the "message" or "response" of an event
	inUsage
	inDetails         // the details of the input tokens
	inRequiredDetails // the same in the Responses API, where an engine that does not count cached tokens must still send 0
	inTimings         // llama.cpp's statistics
	inChoices         // the array of choices
)

// child returns the scope of the object that is the value of key.
func (s scope) child(key []byte) scope {
	switch k := string(key); {
	case s == inTop && (k == "message" || k == "response"):
		return inWrapper
	case (s == inTop || s == inWrapper) && k == "usage":
		return inUsage
	case s == inTop && k == "timings":
		return inTimings
	case s == inUsage && k == "prompt_tokens_details":
		return inDetails
	case s == inUsage && k == "input_tokens_details":
		return inRequiredDetails
	default:
		return inOther
	}
}

// field returns the count that the value of key is, or noField.
func (s scope) field(key []byte) field {
	if s == inOther || s == inChoices {
		return noField
	}
	return fieldNames[s][string(key)]
}

var fieldNames = [...]map[string]field{
	inTop: {
		"num_input_tokens": fieldInput, "num_output_tokens": fieldOutput,
		"prompt_eval_count": fieldInput, "prompt_eval_cached_count": fieldCached, "eval_count": fieldOutput,
	},
	inUsage: {
		"prompt_tokens": fieldPrompt, "input_tokens": fieldInput, "completion_tokens": fieldOutput, "output_tokens": fieldOutput,
		"total_tokens": fieldTotal, "cache_read_input_tokens": fieldCacheRead, "cache_creation_input_tokens": fieldCacheWrite,
	},
	inDetails:         {"cached_tokens": fieldCached},
	inRequiredDetails: {"cached_tokens": fieldCached},
	inTimings:         {"prompt_n": fieldEvaluated, "cache_n": fieldReused, "predicted_n": fieldPredicted},
}

// isText reports whether the strings under key are generated text.
func isText(key []byte) bool {
	switch string(key) {
	case "text", "content", "text_output", "response", "reasoning_content", "reasoning", "thinking", "arguments", "partial_json", "delta", "data":
		return true
	default:
		return false
	}
}

// word is a string that is kept only if it is short enough to be a key of interest.
type word struct {
	bytes [32]byte
	size  int
}

func (w *word) text() []byte {
	if w.size > len(w.bytes) {
		return nil
	}
	return w.bytes[:w.size]
}

// scanner is the position in a JSON document. It does not validate the document.
type scanner struct {
	root              scope    // of the outermost object, if that is not the whole document
	scopes            [5]scope // indexed by depth; counts are never nested deeper
	depth             int
	ended             bool // the document is complete, or is not an object
	inString, escaped bool
	last, key         word  // the latest string, and the latest key
	field             field // the count whose value is being read
	number            int64
	text              int64 // bytes of generated text
	choices           bodyChoices
	zeros             [fields]bool // the counts of the prompt that are 0 in this document
	hasPrompt         bool         // another one is not
}

// TextSize returns the bytes of generated text in a JSON object.
func TextSize(object []byte) int {
	var m Meter
	m.Scan(object)
	return int(m.scanner.text)
}

// Document reads the counts in one event of a stream. An event that arrives in pieces is continued
// with [Meter.Scan].
func (m *Meter) Document(p []byte) {
	m.readRunning()
	m.scanner = scanner{}
	m.Scan(p)
}

// Body reads the next bytes of a response that is not streamed. Unlike [Meter.Scan], it also measures
// the generated text, in case the response has no counts.
func (m *Meter) Body(p []byte) {
	m.Scan(p)
	if m.Reported().Output == 0 {
		m.text = m.scanner.text
	}
}

// numberList has the bytes of numbers in an array, which are nearly all of an embedding.
var numberList = jsontext.NewSet("0123456789+-.eE, ")

// Scan reads the counts in the next bytes of a JSON object. It uses constant memory.
func (m *Meter) Scan(p []byte) {
	s := &m.scanner
	for at := 0; at < len(p) && !s.ended; at++ {
		switch c := p[at]; {
		case s.inString:
			at += s.readString(p[at:])
		case c <= ' ':
		case s.depth == 0:
			s.depth, s.scopes[1], s.ended = 1, cmp.Or(s.root, inTop), c != '{'
		case c >= '0' && c <= '9':
			s.number = min(s.number*10+int64(c-'0'), maxCount+1)
		case c == ',':
			m.endValue(c)
			at += numberList.Run(p[at+1:]) // without a key, none of them is a count
		case c == '}' || c == ']':
			m.endValue(c)
		default:
			s.punctuation(c)
		}
	}
}

// readString consumes a string up to its closing quote or the end of p. It returns the offset of
// that quote, or len(p).
func (s *scanner) readString(p []byte) int {
	n := 0
	for ; n < len(p); n++ {
		if !s.escaped {
			if n += jsontext.StringRun(p[n:]); n == len(p) || p[n] == '"' {
				break
			}
		}
		s.escaped = !s.escaped && p[n] == '\\'
	}
	if s.last.size < len(s.last.bytes) {
		copy(s.last.bytes[s.last.size:], p[:n])
	}
	s.last.size += n
	s.inString = n == len(p)
	return n
}

// scope returns the scope of the innermost open object or array.
func (s *scanner) scope() scope {
	if s.depth >= len(s.scopes) {
		return inOther
	}
	return s.scopes[s.depth]
}

// punctuation handles a byte outside strings that is neither a digit nor the end of a value. After
// any such byte but a colon, the current value is not a count.
func (s *scanner) punctuation(c byte) {
	s.field = noField
	switch c {
	case '"':
		s.inString, s.last.size = true, 0
	case ':':
		s.key, s.last.size, s.number = s.last, 0, 0
		s.field = s.scope().field(s.key.text())
	case '{', '[':
		inner := inOther
		if c == '{' {
			inner = s.scope().child(s.key.text())
		} else if s.scope() == inTop && string(s.key.text()) == "choices" {
			inner = inChoices
		}
		if s.depth++; s.depth < len(s.scopes) {
			s.scopes[s.depth] = inner
		}
	}
}

// endValue handles the comma or bracket c that follows a value.
func (m *Meter) endValue(c byte) {
	s := &m.scanner
	if s.field != noField {
		m.report(s.field, s.number)
	}
	if s.last.size > 0 && isText(s.key.text()) {
		s.text += int64(s.last.size)
	}
	if string(s.key.text()) == "finish_reason" && string(s.last.text()) == "length" {
		s.choices.atLimit = true
	}
	s.field, s.last.size = noField, 0
	if c != ',' {
		s.depth--
		s.ended = s.depth == 0
		if s.scope() == inChoices {
			s.choices.end(s.text)
		}
	}
}
