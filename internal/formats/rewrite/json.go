// Package rewrite replaces single fields of JSON, multipart and gRPC bodies while they are copied. It
// uses constant memory and leaves all other content as it is.
package rewrite

import (
	"bytes"
	"encoding/json"
	"io"

	"github.com/rhumb-lb/rhumb/internal/formats/jsontext"
)

// maxText is the length of the longest string that JSON can match or replace. It holds 255 bytes
// even if each one is escaped as in "\u006d".
const maxText = 2 + 255*6

// maxValue is the size of the largest value that [Edit.ReplaceValue] gets.
const maxValue = 8 << 10

// Edit replaces the value of a member.
type Edit struct {
	// Parent is the top-level member whose object contains the member. If it is empty, the member
	// itself is at the top level.
	Parent string
	Key    string
	// Replace returns the new value of a string.
	Replace func(old string) string
	// ReplaceValue, if it is set instead, returns the new JSON text of a value of any type.
	ReplaceValue func(old []byte) []byte
}

// JSON is a writer that applies edits to the JSON objects written to it. Text between objects passes
// unchanged, so it also works on server-sent events. It holds back only an incomplete value that is
// being replaced, and it does not validate its input.
type JSON struct {
	To    io.Writer
	Edits []Edit
	// Keeps, if set, reports whether a value stays as it is although an edit applies to it.
	Keeps func(e *Edit, value []byte) bool

	depth           int
	inText, escaped bool
	text            []byte // the latest string at depth 1 or 2, with its quotes; at most maxText+1 bytes
	topKey          []byte // the key of the current top-level member
	pending         *Edit  // the edit for the value that comes next
	holding         *Edit  // the edit for the value that is being read
	held            []byte // that value so far
	heldDepth       int    // the depth around that value
}

// Write implements io.Writer.
func (j *JSON) Write(p []byte) (int, error) {
	done := 0 // bytes of p that were written or are held
	for i := 0; i < len(p); i++ {
		if j.inText && j.holding == nil && !j.escaped && (j.depth > 2 || len(j.text) > maxText) { // the text cannot be a key to match
			if i += jsontext.StringRun(p[i:]); i == len(p) {
				break
			}
		}
		c := p[i]
		if j.holding != nil && j.endsHeld(c) {
			if err := j.release(true); err != nil {
				return done, err
			}
		}
		if j.pending != nil && c > ' ' {
			if c == '"' || j.pending.ReplaceValue != nil {
				if _, err := j.To.Write(p[done:i]); err != nil {
					return done, err
				}
				j.holding = j.pending
				j.heldDepth = j.depth
			}
			j.pending = nil
		}
		if j.inText {
			j.readText(c)
		} else {
			j.structure(c)
		}
		if j.holding == nil {
			continue
		}
		done = i + 1
		j.held = append(j.held, c)
		isClosed := !j.inText && j.depth == j.heldDepth && (c == '"' || c == '}' || c == ']')
		if isClosed || len(j.held) > maxValue || len(j.held) > maxText && j.holding.ReplaceValue == nil {
			if err := j.release(isClosed); err != nil {
				return done, err
			}
		}
	}
	n, err := j.To.Write(p[done:])
	return done + n, err
}

// IsBetweenObjects reports whether all objects so far have ended, so that whole ones may go straight to To.
func (j *JSON) IsBetweenObjects() bool { return j.depth == 0 && j.holding == nil }

// endsHeld reports whether c follows the end of a held number or literal.
func (j *JSON) endsHeld(c byte) bool {
	return !j.inText && j.depth == j.heldDepth && (c == ',' || c == '}' || c <= ' ')
}

// readText processes one byte after the opening quote of a string.
func (j *JSON) readText(c byte) {
	if j.depth <= 2 && len(j.text) <= maxText {
		j.text = append(j.text, c)
	}
	j.inText = j.escaped || c != '"'
	j.escaped = !j.escaped && c == '\\'
}

// structure processes one byte outside of strings.
func (j *JSON) structure(c byte) {
	switch {
	case c == '{' || c == '[':
		j.depth++
	case j.depth == 0:
	case c == '}' || c == ']':
		j.depth--
	case c == '"':
		j.inText, j.text = true, append(j.text[:0], c)
	case c == ':' && j.depth <= 2 && j.holding == nil:
		j.match()
	}
}

// match selects the edit, if any, for the member whose key is in j.text.
func (j *JSON) match() {
	key, _ := unquote(j.text)
	if j.depth == 1 {
		j.topKey = append(j.topKey[:0], key...)
	}
	for i := range j.Edits {
		e := &j.Edits[i]
		if string(key) == e.Key && (j.depth == 1 && e.Parent == "" || j.depth == 2 && e.Parent != "" && string(j.topKey) == e.Parent) {
			j.pending = e
		}
	}
}

// release writes the value that was held back: replaced if it is complete, and unchanged otherwise.
func (j *JSON) release(isComplete bool) error {
	out := j.held
	isComplete = isComplete && (j.Keeps == nil || !j.Keeps(j.holding, j.held))
	if isComplete && j.holding.ReplaceValue != nil {
		out = j.holding.ReplaceValue(j.held)
	} else if isComplete {
		if old, ok := unquote(j.held); ok {
			out, _ = json.Marshal(j.holding.Replace(string(old))) // a string always marshals
		}
	}
	j.holding = nil
	j.held = j.held[:0]
	_, err := j.To.Write(out)
	return err
}

// unquote decodes a JSON string. It allocates only if the string contains an escape.
func unquote(quoted []byte) ([]byte, bool) {
	if len(quoted) < 2 || len(quoted) > maxText {
		return nil, false
	}
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1], true
	}
	var text string
	err := json.Unmarshal(quoted, &text)
	return []byte(text), err == nil
}
