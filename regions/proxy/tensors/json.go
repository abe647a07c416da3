package tensors

import (
	"bytes"
	"encoding/json"
	"slices"
	"unicode/utf8"

	"github.com/rhumb-lb/rhumb/internal/formats/jsontext"
)

// This file splits JSON into its parts without copying them. encoding/json would validate and copy a prompt again at
// each level of nesting, which costs half as much as all the rest of a small request.

// object holds the members of a JSON object. Their values are valid JSON without surrounding space.
type object []objectMember

type objectMember struct{ key, value []byte }

// get returns the last value of a key, or nil. It matches keys exactly, as Triton does.
func (o object) get(key string) []byte {
	for _, m := range slices.Backward(o) {
		if string(m.key) == key {
			return m.value
		}
	}
	return nil
}

// text returns the value of a key if it is a string, and otherwise "".
func (o object) text(key string) string { return string(unquote(o.get(key))) }

// parseObject returns nil unless text is a valid JSON object.
func parseObject(text []byte) object {
	if o, end := nextObject(text, 0); jsontext.SkipSpace(text, end) == len(text) {
		return o
	}
	return nil
}

// nextObject returns the object at an offset and the offset after it, or nil and -1.
func nextObject(text []byte, at int) (members object, end int) {
	if at = jsontext.Skip(text, at, '{'); at < 0 {
		return nil, -1
	}
	members = make(object, 0, 4) // as many as a tensor usually has
	for jsontext.Skip(text, at, '}') < 0 {
		if len(members) > 0 {
			at = jsontext.Skip(text, at, ',')
		}
		key, keyEnd := nextValue(text, at)
		value, end := nextValue(text, jsontext.Skip(text, keyEnd, ':'))
		if end < 0 || key[0] != '"' {
			return nil, -1
		}
		members = append(members, objectMember{unquote(key), value})
		at = end
	}
	return members, jsontext.Skip(text, at, '}')
}

// nextValue returns the value at an offset and the offset after it, or nil and -1.
func nextValue(text []byte, at int) (value []byte, end int) {
	end = jsontext.SkipValue(text, at)
	if end < 0 {
		return nil, -1
	}
	return text[jsontext.SkipSpace(text, at):end], end
}

// The following functions take a member's value, or nil for a missing member.

// splitList returns the elements of a list, or nil for any other value.
func splitList(value []byte) (elements [][]byte) {
	element, end := nextValue(value, jsontext.Skip(value, 0, '['))
	for end >= 0 {
		elements = append(elements, element)
		element, end = nextValue(value, jsontext.Skip(value, end, ','))
	}
	return elements
}

// parseObjects returns the elements of a list of objects and nulls, or nil for any other value.
func parseObjects(value []byte) (objects []object) {
	for at := jsontext.Skip(value, 0, '['); at >= 0; {
		o, end := nextObject(value, at)
		if o == nil {
			var element []byte
			if element, end = nextValue(value, at); string(element) != "null" {
				return nil
			}
		}
		objects, at = append(objects, o), jsontext.Skip(value, end, ',')
	}
	return objects
}

// unquote returns the content of a string, or nil for any other value.
func unquote(value []byte) []byte {
	if len(value) == 0 || value[0] != '"' {
		return nil
	}
	if bytes.IndexByte(value, '\\') < 0 && utf8.Valid(value) {
		return value[1 : len(value)-1]
	}
	return []byte(decode[string](value))
}

// appendData appends the elements of a tensor's data, which may be one value or nested lists.
func appendData(list []any, value []byte) []any {
	if inner := bytes.Trim(value, "[] \t\r\n"); jsontext.SkipString(inner, 0) == len(inner) {
		return append(list, string(unquote(inner))) // a single text
	}
	return appendElements(list, decode[any](value))
}

func appendElements(list []any, value any) []any {
	inner, isList := value.([]any)
	if !isList {
		return append(list, value)
	}
	for _, element := range inner {
		list = appendElements(list, element)
	}
	return list
}

// decode returns a JSON value, or the zero value if it is missing or has another type.
func decode[T any](raw []byte) (zero T) {
	if raw == nil {
		return zero
	}
	var value T
	if json.Unmarshal(raw, &value) != nil {
		return zero
	}
	return value
}
