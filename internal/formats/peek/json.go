package peek

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/rhumb-lb/rhumb/internal/formats/jsontext"
)

const (
	// maxEscaped is the length of the longest JSON encoding of one byte, as in
	// "\u006d".
	maxEscaped = 6

	// maxKey is the length of the longest key that is reported whatever its escapes.
	maxKey = 48

	// maxDepth bounds the nesting of JSON values. A tool's JSON Schema has about
	// 20 levels; Python's parser fails near 1,000.
	maxDepth = 256

	// maxAdapters bounds the distinct adapters of one request.
	maxAdapters = 256

	// byteOrderMark starts files from some Windows programs. Python's engines and llama-server skip it.
	byteOrderMark = "\uFEFF"
)

const (
	errNoObject = BodyError("the body must be a JSON object")
	errNoModel  = BodyError(`"model" must be a string of at most 255 bytes`)
	errAdapters = BodyError(`"lora_path" must have at most 256 names of at most 255 bytes`)
	errDeep     = BodyError("the body nests values deeper than 256 levels")
)

// Object incrementally scans a JSON object (RFC 8259) for the top-level members that affect
// routing. It rejects a duplicate "model" or "stream", because parsers disagree on which one
// wins. The zero value is ready to use.
type Object struct {
	// Keep is how many bytes of the prompt are stored in Prompt.
	Keep int
	// Triton selects the rules of Triton's own routes: "model" and "stream" are
	// ordinary members, and NaN and Infinity are numbers.
	Triton bool
	// Scalar, if set, is called for each string, number and literal of at most 255
	// bytes at the top level or in the top-level object "parameters". Strings are
	// unescaped, and null is skipped.
	Scalar func(key, value string)
	// Member, if set, is called after each top-level member. An error ends the scan.
	Member func(Member) error
	// Message, if set, is called with the offsets of each object in a prompt that is a list.
	Message func(start, end int64)
	// Media, if set, is called after each [MediaID] or [MediaHash] of a content part, with its Name, Value, First and End. An
	// error ends the scan.
	Media func(Member) error
	// Input, if set, is called with the start of the name of each tensor in "inputs". It must not retain the name.
	Input func(name []byte)
	// Model is the value of "model", empty if there was none so far.
	Model string
	// Stream is the value of the top-level member "stream". Like Python's engines, the scanner accepts
	// numbers and strings such as 1 and "true".
	Stream bool
	// Prompt is the raw prefix of whichever of "text_input", "prompt", "messages" and "input"
	// comes first.
	Prompt []byte
	// PromptSize is the raw length of that whole value. PromptTo, if set, is sent all of it, and must
	// not fail.
	PromptSize int
	PromptTo   io.Writer
	// ContextSize is the raw length of the other members that the model reads, such as "tools" and
	// "instructions".
	ContextSize int
	// Prompts is the number of prompts in "prompt" if that is a list of texts or of lists of tokens.
	Prompts int
	// HasMedia reports that the prompt has an image, a sound, a video or a file.
	HasMedia bool
	// Adapters holds the distinct names in "lora_path" and "lora_name", which select LoRA adapters.
	Adapters []string

	offset  int64 // of the next byte
	current Member
	message int64 // offset of the open object in the prompt's list, or 0
	parts   partFinder

	state  state
	err    error
	depth  int                     // current nesting level
	arrays [maxDepth/64 + 1]uint64 // bit per level, set for arrays
	seen   struct{ model, stream bool }
	member member // current top-level member
	name   string // latest key read at the top level or in "parameters"
	prompt bool   // inside the prompt's value
	isName bool   // the latest key of an input tensor is "name"

	key       bool   // the current string is a key
	raw       []byte // captured text, still escaped
	room      int    // remaining capacity of raw
	truncated bool   // raw was truncated
	hex       int    // digits that an escape still needs
	expect    string // the rest of a literal
}

// Member locates a top-level member of an [Object].
type Member struct {
	// Name is unescaped, and may be empty if it is longer than 48 bytes.
	Name string
	// Start is the offset after the brace or comma before the member, and End is that of the one after it.
	Start, End int64
	// Value is the offset of the value, and First is the byte there.
	Value int64
	First byte
	// Last reports that the object ends with this member.
	Last bool
}

// member identifies a top-level member that affects routing.
type member uint8

const (
	memberOther member = iota
	memberModel
	memberStream
	memberPrompt
	memberContext
	memberParameters
	memberAdapters
	memberInputs
)

// state is the scanner's state.
type state uint8

const (
	stateStart state = iota
	stateFirstKey
	stateKey
	stateColon
	stateFirstItem
	stateValue
	stateAfter // after a value
	stateEnd
	stateText
	stateEscape
	stateHex
	stateLiteral
	stateMinus
	stateZero
	stateInt
	stateDot
	stateFrac
	stateExp
	stateExpSign
	stateExpDigits
)

// literals maps a first letter to its literal: those of JSON, plus Triton's NaN and Infinity.
var literals = map[byte]string{'t': "true", 'f': "false", 'n': "null", 'N': "NaN", 'I': "Infinity"}

// Enough reports whether the object is complete.
func (o *Object) Enough() bool { return o.state == stateEnd }

// Write scans the next bytes of the body.
func (o *Object) Write(p []byte) (int, error) {
	var promptStart, promptEnd int // in p
	for n := 0; n < len(p) && o.err == nil; {
		used, prompt := 1, o.prompt
		if o.state == stateText {
			used = o.text(p[n:])
		} else {
			o.err = o.step(p[n])
		}
		// The bytes belong to the prompt if the scanner was inside it either before or after this
		// step. Checking both includes the prompt's first and last bytes.
		if prompt || o.prompt {
			if promptEnd == 0 {
				promptStart = n
			}
			promptEnd = n + used
			o.PromptSize += used
		}
		if o.member == memberContext {
			o.ContextSize += used
		}
		n += used
		o.offset += int64(used)
	}
	o.passPrompt(p[promptStart:promptEnd])
	if o.err != nil {
		return 0, o.err
	}
	return len(p), nil
}

// passPrompt handles the next part of the prompt.
func (o *Object) passPrompt(part []byte) {
	room := max(0, o.Keep-len(o.Prompt))
	o.Prompt = append(o.Prompt, part[:min(len(part), room)]...)
	if o.PromptTo != nil && len(part) > 0 {
		_, _ = o.PromptTo.Write(part)
	}
}

// step reads one byte outside of a string's plain text.
func (o *Object) step(c byte) error {
	switch o.state {
	case stateEscape, stateHex:
		return o.escaped(c)
	case stateLiteral:
		if c != o.expect[0] {
			return errNoObject
		}
		switch o.expect = o.expect[1:]; {
		case o.expect != "":
		case o.depth == 0: // the byte order mark
			o.state = stateStart
		default:
			o.endValue()
		}
		return nil
	}
	if o.state >= stateMinus {
		if next, ok := number(o.state, c); ok {
			o.state = next
			o.keep([]byte{c})
			return nil
		}
		if o.state == stateMinus && c == 'I' {
			return o.value(c)
		}
		if o.state != stateZero && o.state != stateInt && o.state != stateFrac && o.state != stateExpDigits {
			return errNoObject
		}
		if !o.truncated {
			o.report(string(o.raw))
		}
		o.endValue() // c belongs to the next token
	}
	if c == ' ' || c == '\t' || c == '\n' || c == '\r' {
		return nil
	}
	return o.structure(c)
}

// structure reads a byte between values, or the first one of a value.
func (o *Object) structure(c byte) error {
	if o.depth <= 1 && o.Member != nil {
		if err := o.locate(c); err != nil {
			return err
		}
	}
	if o.seeksParts() {
		if err := o.followParts(c); err != nil {
			return err
		}
	}
	switch {
	case o.state == stateStart && c == '{':
		return o.open(false)
	case o.offset == 0 && c == byteOrderMark[0] && !o.Triton:
		o.state, o.expect = stateLiteral, byteOrderMark[1:]
	case (o.state == stateFirstKey || o.state == stateKey) && c == '"':
		o.beginString(true)
	case o.state == stateFirstKey && c == '}', o.state == stateFirstItem && c == ']',
		o.state == stateAfter && c == '}' && !o.inArray(), o.state == stateAfter && c == ']' && o.inArray():
		o.close()
	case o.state == stateColon && c == ':':
		o.state = stateValue
	case o.state == stateAfter && c == ',':
		o.state = stateKey
		if o.inArray() {
			o.state = stateValue
		}
	case o.state == stateValue, o.state == stateFirstItem:
		return o.value(c)
	default:
		return errNoObject
	}
	return nil
}

// locate follows the bounds of top-level members, and reports each.
func (o *Object) locate(c byte) (err error) {
	switch m := &o.current; o.state {
	case stateStart:
		m.Start = o.offset + 1
	case stateValue:
		m.Name = o.name
		m.Value = o.offset
		m.First = c
	case stateAfter:
		m.End = o.offset
		m.Last = c == '}'
		err = o.Member(*m)
		m.Start = o.offset + 1
	}
	return err
}

// value reads a value's first byte.
func (o *Object) value(c byte) error {
	if o.depth == 1 {
		if o.member == memberModel && c != '"' {
			return errNoModel
		}
		o.prompt = o.member == memberPrompt
	} else if o.depth == 2 && o.name == "prompt" && o.inArray() && o.member != memberParameters && (c == '"' || c == '[') {
		o.Prompts++
	}
	switch {
	case c == '"':
		o.beginString(false)
	case c == '{' || c == '[':
		return o.open(c == '[')
	case c == '-':
		o.beginNumber(c, stateMinus)
	case c == '0':
		o.beginNumber(c, stateZero)
	case c >= '1' && c <= '9':
		o.beginNumber(c, stateInt)
	case c == 't' || c == 'f':
		o.report(literals[c])
		fallthrough
	case c == 'n', o.Triton && (c == 'N' || c == 'I'):
		o.state, o.expect = stateLiteral, literals[c][1:]
	default:
		return errNoObject
	}
	return nil
}

func (o *Object) open(array bool) error {
	if o.depth == maxDepth {
		return errDeep
	}
	if o.depth == 2 && o.prompt && o.inArray() && !array {
		o.message = o.offset
	}
	o.depth++
	bit := uint64(1) << (o.depth % 64)
	o.arrays[o.depth/64] &^= bit
	o.state = stateFirstKey
	if array {
		o.arrays[o.depth/64] |= bit
		o.state = stateFirstItem
	}
	return nil
}

func (o *Object) inArray() bool { return o.arrays[o.depth/64]>>(o.depth%64)&1 == 1 }

func (o *Object) close() {
	o.depth--
	if o.depth == 0 {
		o.state = stateEnd
		return
	}
	if o.depth == 2 && o.message > 0 && o.Message != nil {
		o.Message(o.message, o.offset+1)
		o.message = 0
	}
	o.endValue()
}

func (o *Object) endValue() {
	o.state = stateAfter
	if o.depth == 1 {
		o.member, o.prompt = memberOther, false
	}
}

// beginString starts a string and sets how much of it to capture.
func (o *Object) beginString(key bool) {
	o.state, o.key, o.raw, o.truncated, o.room = stateText, key, o.raw[:0], false, 0
	switch {
	case o.member == memberAdapters && !key:
		o.room = maxName * maxEscaped
	case key && (o.atMember() || o.seeksParts()), o.atInput():
		o.room = maxKey * maxEscaped
	case !o.atMember():
	case o.member == memberModel, o.member == memberStream, o.Scalar != nil:
		o.room = maxName * maxEscaped
	}
}

func (o *Object) beginNumber(c byte, s state) {
	o.beginString(false)
	o.state = s
	o.keep([]byte{c})
}

// atMember reports whether the scanner is directly inside the top-level object or
// its "parameters".
func (o *Object) atMember() bool {
	return o.depth == 1 || o.depth == 2 && o.member == memberParameters && !o.inArray()
}

// InParameters reports whether the value that is being passed to Scalar is a member of "parameters".
func (o *Object) InParameters() bool { return o.depth > 1 }

// IsTrue reports whether a value that was passed to [Object.Scalar] means true to an engine that validates
// its requests with Pydantic.
func IsTrue(value string) bool {
	switch strings.ToLower(value) {
	case "true", "t", "yes", "y", "on":
		return true
	}
	n, err := strconv.ParseFloat(value, 64)
	return err == nil && n == 1
}

// report handles the current member's value.
func (o *Object) report(value string) {
	if o.member == memberStream && o.depth == 1 {
		o.Stream = value != "false" && IsTrue(value)
	}
	if o.Scalar != nil && o.atMember() && len(value) <= maxName {
		o.Scalar(o.name, value)
	}
}

// text consumes part of a string and returns the number of bytes used.
func (o *Object) text(p []byte) int {
	switch n := jsontext.StringRun(p); {
	case n > 0:
		o.keep(p[:n])
		return n
	case p[0] == '\\': // the escape is invalid, or continues in the next write
		o.keep(p[:1])
		o.state = stateEscape
	case p[0] == '"':
		o.err = o.endString()
	default:
		o.err = errNoObject
	}
	return 1
}

func (o *Object) keep(p []byte) {
	o.truncated = o.truncated || len(p) > o.room
	if p = p[:min(len(p), o.room)]; len(p) > 0 {
		o.raw = append(o.raw, p...)
		o.room -= len(p)
	}
}

// escaped reads what follows a backslash.
func (o *Object) escaped(c byte) error {
	o.keep([]byte{c})
	switch {
	case o.state == stateHex:
		if (c < '0' || c > '9') && (c|0x20 < 'a' || c|0x20 > 'f') {
			return errNoObject
		}
		if o.hex--; o.hex == 0 {
			o.state = stateText
		}
	case c == 'u':
		o.state, o.hex = stateHex, 4
	case c == '"' || c == '\\' || c == '/' || c == 'b' || c == 'f' || c == 'n' || c == 'r' || c == 't':
		o.state = stateText
	default:
		return errNoObject
	}
	return nil
}

// endString processes a complete string.
func (o *Object) endString() error {
	if o.atInput() {
		o.noteInputString()
	}
	if o.key {
		o.state = stateColon
		if o.seeksParts() {
			o.notePartKey()
		}
		if o.atMember() {
			o.name, _ = o.unescape()
		}
		if o.depth == 1 {
			return o.handleKey(o.name)
		}
		return nil
	}
	if o.depth == 1 && o.member == memberModel {
		name, ok := o.unescape()
		if !ok || len(name) > maxName {
			return errNoModel
		}
		o.Model = name
	}
	if o.member == memberAdapters {
		if err := o.addAdapter(); err != nil {
			return err
		}
	}
	if (o.Scalar != nil || o.member == memberStream) && o.atMember() {
		if value, ok := o.unescape(); ok {
			o.report(value)
		}
	}
	o.endValue()
	return nil
}

// addAdapter records the captured string as the name of an adapter.
func (o *Object) addAdapter() error {
	name, ok := o.unescape()
	switch {
	case ok && (name == "" || slices.Contains(o.Adapters, name)):
	case !ok || len(name) > maxName || len(o.Adapters) == maxAdapters:
		return errAdapters
	default:
		o.Adapters = append(o.Adapters, name)
	}
	return nil
}

// handleKey processes a top-level key.
func (o *Object) handleKey(name string) error {
	if o.Triton && (name == "model" || name == "stream") {
		return nil
	}
	seen := &o.seen.model
	switch name {
	case "model":
		o.member = memberModel
	case "stream":
		o.member, seen = memberStream, &o.seen.stream
	case "parameters":
		o.member = memberParameters
		return nil
	case "inputs":
		o.member = memberInputs
		return nil
	case "lora_path", "lora_name":
		o.member = memberAdapters
		return nil
	case "text_input", "prompt", "messages", "input":
		if o.member = memberContext; o.PromptSize == 0 {
			o.member = memberPrompt
		}
		return nil
	case "tools", "functions", "instructions", "system", "suffix", "query", "documents", "texts", "rhumb_output":
		o.member = memberContext
		return nil
	default:
		return nil
	}
	if *seen {
		return BodyError(fmt.Sprintf("the body has %q twice", name))
	}
	*seen = true
	return nil
}

// unescape decodes the captured string. ok is false if the string was
// truncated.
func (o *Object) unescape() (_ string, ok bool) {
	if o.truncated {
		return "", false
	}
	if bytes.IndexByte(o.raw, '\\') < 0 && utf8.Valid(o.raw) {
		return string(o.raw), true
	}
	quoted := append(append([]byte{'"'}, o.raw...), '"')
	var text string
	ok = json.Unmarshal(quoted, &text) == nil
	return text, ok
}

// number returns the state after c, or false if c does not continue the number.
func number(s state, c byte) (next state, ok bool) {
	digit := c >= '0' && c <= '9'
	switch {
	case digit && s == stateMinus && c == '0':
		return stateZero, true
	case digit && (s == stateMinus || s == stateInt):
		return stateInt, true
	case digit && (s == stateDot || s == stateFrac):
		return stateFrac, true
	case digit && s != stateZero:
		return stateExpDigits, true
	case c == '.' && (s == stateZero || s == stateInt):
		return stateDot, true
	case c|0x20 == 'e' && (s == stateZero || s == stateInt || s == stateFrac):
		return stateExp, true
	case (c == '+' || c == '-') && s == stateExp:
		return stateExpSign, true
	default:
		return s, false
	}
}
