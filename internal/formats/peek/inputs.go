package peek

import (
	"bytes"
	"encoding/json"
)

// This file finds the names of the input tensors in a JSON request to Triton.

// inputDepth is the nesting level of a tensor's members.
const inputDepth = 3

// atInput reports whether the scanner is directly inside a tensor whose name is wanted.
func (o *Object) atInput() bool {
	return o.member == memberInputs && o.depth == inputDepth && o.Input != nil && !o.inArray()
}

// noteInputString handles a key or a value of a tensor that has just been captured.
func (o *Object) noteInputString() {
	switch {
	case o.key:
		o.isName = string(unescapeStart(o.raw)) == "name"
	case o.isName:
		o.Input(unescapeStart(o.raw))
	}
}

// unescapeStart decodes the content of a string, which may have been cut off within an escape.
func unescapeStart(raw []byte) []byte {
	if bytes.IndexByte(raw, '\\') < 0 {
		return raw
	}
	var text string
	for end := len(raw); end > 0 && json.Unmarshal([]byte(`"`+string(raw[:end])+`"`), &text) != nil; {
		end--
	}
	return []byte(text)
}
