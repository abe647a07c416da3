package resume

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/rhumb-lb/rhumb/internal/formats/jsontext"
)

// maxMembers is how many keys a JSON object may have. Typical requests and
// events have about a dozen.
const (
	maxMembers   = 64
	usualMembers = 12
)

// object is a JSON object with an index of its top-level keys. Edits preserve all other bytes.
type object struct {
	text    []byte
	members []member
}

// member locates a key and value at text[from:to]. The value starts at offset at.
type member struct {
	key          []byte // unescaped
	from, at, to int
}

func (m member) name() string { return string(m.key) }

// parseObject indexes a valid UTF-8 JSON object. It returns false for anything else, and for
// duplicate keys, on which parsers disagree.
func parseObject(text []byte) (object, bool) { return indexObject(text, nil) }

// indexObject is like parseObject, but stores the index in members as far as that has room.
func indexObject(text []byte, members []member) (object, bool) {
	at := jsontext.Skip(text, 0, '{')
	if at < 0 || !utf8.Valid(text) {
		return object{}, false
	}
	if members == nil {
		members = make([]member, 0, usualMembers)
	}
	o := object{text, members[:0]}
	for next := at; next >= 0 && jsontext.Skip(text, at, '}') < 0; next = jsontext.Skip(text, at, ',') {
		m := member{from: jsontext.SkipSpace(text, next)}
		end := jsontext.SkipString(text, m.from)
		m.at = jsontext.SkipSpace(text, jsontext.Skip(text, end, ':'))
		if m.to = jsontext.SkipValue(text, m.at); m.to < 0 {
			return object{}, false
		}
		if m.key = text[m.from+1 : end-1]; bytes.IndexByte(m.key, '\\') >= 0 {
			m.key = []byte(decode(text[m.from:end]))
		}
		if at = m.to; len(o.members) == maxMembers || slices.ContainsFunc(o.members, func(n member) bool { return bytes.Equal(n.key, m.key) }) {
			return object{}, false
		}
		o.members = append(o.members, m)
	}
	if jsontext.SkipSpace(text, jsontext.Skip(text, at, '}')) != len(text) {
		return object{}, false
	}
	return o, true
}

func (o object) find(name string) int {
	for i := range o.members {
		if string(o.members[i].key) == name {
			return i
		}
	}
	return -1
}

// value returns a key's raw value, or nil.
func (o object) value(name string) []byte {
	if i := o.find(name); i >= 0 {
		return o.text[o.members[i].at:o.members[i].to]
	}
	return nil
}

// change sets a key's raw value. A nil value deletes the key.
type change struct {
	name  string
	value []byte
}

// with returns the object's text with changes applied. Members keep their order, and new ones
// come last. Without changes it returns the original slice.
func (o object) with(changes ...change) []byte {
	if len(changes) == 0 {
		return o.text
	}
	head := jsontext.SkipSpace(o.text, jsontext.Skip(o.text, 0, '{'))
	tail, first := o.text[head:], true
	out := append(make([]byte, 0, len(o.text)), o.text[:head]...)
	for i, m := range o.members {
		value := o.text[m.at:m.to]
		for _, c := range changes {
			if c.name == m.name() {
				value = c.value // the last change wins
			}
		}
		tail = o.text[m.to:]
		if value == nil {
			continue
		}
		if !first {
			out = append(out, o.text[o.members[i-1].to:m.from]...)
		}
		first = false
		out = append(append(out, o.text[m.from:m.at]...), value...)
	}
	for _, c := range changes {
		if c.value == nil || o.find(c.name) >= 0 {
			continue
		}
		if !first {
			out = append(out, ',')
		}
		first = false
		out = append(append(appendQuoted(out, c.name), ':'), c.value...)
	}
	return append(out, tail...)
}

// decode unquotes a JSON string.
func decode(raw []byte) string {
	if bytes.IndexByte(raw, '\\') < 0 {
		return string(raw[1 : len(raw)-1]) // the common case
	}
	var text string
	_ = json.Unmarshal(raw, &text) // validated by parseObject
	return text
}

// asString decodes raw if it is a string.
func asString(raw []byte) (string, bool) {
	if len(raw) == 0 || raw[0] != '"' {
		return "", false
	}
	return decode(raw), true
}

// asCount decodes raw if it is a non-negative integer that fits in 31 bits.
func asCount(raw []byte) (int, bool) {
	n := 0
	for _, c := range raw {
		if c < '0' || c > '9' || n > (1<<31-1-9)/10 {
			return 0, false
		}
		n = n*10 + int(c-'0')
	}
	return n, len(raw) > 0
}

// count encodes n as a JSON number.
func count[N int | int32 | uint32 | int64](n N) []byte { return strconv.AppendInt(nil, int64(n), 10) }

// quoted encodes text as a JSON string.
func quoted(text []byte) []byte { return appendQuoted(nil, string(text)) }

// list encodes a JSON array.
func list(elements [][]byte) []byte {
	return slices.Concat([]byte("["), bytes.Join(elements, []byte(",")), []byte("]"))
}

// appended returns a copy of a JSON array that is not empty, with one more element.
func appended(array, element []byte) []byte {
	return slices.Concat(array[:len(array)-1], []byte(","), element, []byte("]"))
}

// hasOnly reports whether a value is empty, or an object in which only the named members have a value.
func hasOnly(raw []byte, names ...string) bool {
	o, ok := parseObject(raw)
	for _, m := range o.members {
		ok = ok && (slices.Contains(names, m.name()) || string(raw[m.at:m.to]) == "null")
	}
	return ok || isEmpty(raw)
}

// appendQuoted appends a JSON string.
func appendQuoted(b []byte, text string) []byte {
	b = append(b, '"')
	b = appendEscaped(b, text)
	return append(b, '"')
}

// appendEscaped appends text with JSON escaping but without quotes.
func appendEscaped(b []byte, text string) []byte {
	const hex = "0123456789abcdef"
	for i := range len(text) {
		switch c := text[i]; {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c == '\n':
			b = append(b, '\\', 'n')
		case c < ' ':
			b = append(b, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		default:
			b = append(b, c)
		}
	}
	return b
}
