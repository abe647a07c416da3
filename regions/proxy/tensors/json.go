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

// parseObject returns nil unless text is a valid JSON object with members.
func parseObject(text []byte) (members object) {
	end := walkObject(text, 0, func(key []byte, at int) int {
		value, end := nextValue(text, at)
		members = append(members, objectMember{key, value})
		return end
	})
	if jsontext.SkipSpace(text, end) != len(text) {
		return nil
	}
	return members
}

// walkObject calls read with each key of the object at an offset, and with the offset of its value. Like read, it returns the
// offset after what it has read, or -1 if that is invalid.
func walkObject(text []byte, at int, read func(key []byte, at int) int) int {
	at = jsontext.Skip(text, at, '{')
	if end := jsontext.Skip(text, at, '}'); end >= 0 {
		return end
	}
	for next := at; next >= 0; next = jsontext.Skip(text, at, ',') {
		start := jsontext.SkipSpace(text, next)
		keyEnd := jsontext.SkipString(text, start)
		if at = jsontext.Skip(text, keyEnd, ':'); at >= 0 {
			at = read(unquote(text[start:keyEnd]), at)
		}
	}
	return jsontext.Skip(text, at, '}')
}

// walkList is like walkObject for the elements of a list.
func walkList(text []byte, at int, read func(at int) int) int {
	at = jsontext.Skip(text, at, '[')
	if end := jsontext.Skip(text, at, ']'); end >= 0 {
		return end
	}
	for next := at; next >= 0; next = jsontext.Skip(text, at, ',') {
		at = read(next)
	}
	return jsontext.Skip(text, at, ']')
}

// tensorMembers holds the values of a tensor's members, or nil for those that it lacks.
type tensorMembers struct{ name, datatype, shape, parameters, data []byte }

// nextTensor returns the tensor or the null at an offset, and the offset after it or -1.
func nextTensor(text []byte, at int) (t tensorMembers, end int) {
	if jsontext.Skip(text, at, 'n') >= 0 {
		return t, jsontext.SkipValue(text, at)
	}
	end = walkObject(text, at, func(key []byte, at int) int {
		value, end := nextValue(text, at)
		switch string(key) {
		case "name":
			t.name = value
		case "datatype":
			t.datatype = value
		case "shape":
			t.shape = value
		case "parameters":
			t.parameters = value
		case "data":
			t.data = value
		}
		return end
	})
	return t, end
}

func (t *tensorMembers) binarySize() int {
	return decode[int](parseObject(t.parameters).get("binary_data_size"))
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
	walkList(value, 0, func(at int) int {
		element, end := nextValue(value, at)
		elements = append(elements, element)
		return end
	})
	return elements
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

// addData adds the elements of a tensor's data, which may be one value or nested lists.
func (t tensor) addData(value []byte) {
	if inner := bytes.Trim(value, "[] \t\r\n"); isOneString(inner) {
		t.addText(unquote(inner))
		return
	}
	t.addDecoded(decode[any](value))
}

// isOneString reports whether the elements of a valid list are a single string without a quote in it.
func isOneString(elements []byte) bool {
	return len(elements) > 1 && elements[0] == '"' && bytes.IndexByte(elements[1:], '"') == len(elements)-2
}

func (t tensor) addDecoded(value any) {
	switch value := value.(type) {
	case []any:
		for _, element := range value {
			t.addDecoded(element)
		}
	case string:
		t.addText([]byte(value))
	case float64:
		t.addNumber(value)
	default:
		t.add(value != false)
	}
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
