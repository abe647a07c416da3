// Package yamlfile strictly decodes and encodes Go structs as YAML. It reports all unknown
// keys, wrong units and duplicates at once, each with its file, line and remedy. Omitted keys
// leave fields unchanged, so callers set defaults before decoding.
package yamlfile

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// Shape is a YAML decoder and encoder with custom encodings for some Go types.
type Shape struct {
	// Texts holds the types that are encoded as scalars. A slice type may also be written as a
	// list.
	Texts map[reflect.Type]Text
	// Terse holds the struct types whose zero fields are omitted when encoding.
	Terse map[reflect.Type]bool
}

// Text is a codec between a type and a YAML scalar.
type Text struct {
	// Like describes a valid value for error messages: "a fraction, like 0.7 or 70%".
	Like string
	// Parse and Format convert the value, given its struct field's tag. Format returns "" for a
	// slice that must be written as a list.
	Parse  func(text string, tag reflect.StructTag) (any, error)
	Format func(value any, tag reflect.StructTag) string
}

// maxSize is the size limit of a file in bytes, which bounds the memory used for parsing. It is over a
// hundred times the size of the largest drill.
const maxSize = 1 << 20

var durationType = reflect.TypeFor[time.Duration]()

// Decode decodes data into the struct that into points to. Check [Document.Err] for problems.
func (s Shape) Decode(name string, data []byte, into any) *Document {
	d := &Document{name: name, lines: map[string]int{}}
	if len(data) > maxSize {
		d.reject(1, "", fmt.Sprintf("has %d bytes, more than %d", len(data), maxSize), "check that this is the right file")
		return d
	}
	switch root, p := userfile.ParseYAML(data); {
	case p != nil:
		d.reject(p.Line, "", p.What, p.Remedy)
	case root != nil:
		s.node(d, root, reflect.ValueOf(into).Elem(), "", "")
	}
	return d
}

// node decodes n into v, and records any problems in d.
func (s Shape) node(d *Document, n *yaml.Node, v reflect.Value, path string, tag reflect.StructTag) {
	text, isText := s.Texts[v.Type()]
	isStruct := v.Kind() == reflect.Struct && !isText
	switch {
	case n.Tag == "!!null":
		d.reject(n.Line, path, "has no value", "set it to "+s.sample(v.Type())+", or remove the line")
	case isText && n.Kind == yaml.ScalarNode:
		value, err := text.Parse(n.Value, tag)
		if err != nil {
			d.reject(n.Line, path, err.Error(), "write "+text.Like)
			return
		}
		v.Set(reflect.ValueOf(value))
	case v.Kind() == reflect.Pointer:
		fresh := reflect.New(v.Type().Elem())
		before := len(d.problems)
		s.node(d, n, fresh.Elem(), path, tag)
		if len(d.problems) == before {
			v.Set(fresh)
		}
	case isStruct && n.Kind == yaml.MappingNode:
		s.mapping(d, n, v, path)
	case isStruct:
		d.reject(n.Line, path, "is not a mapping", "set it to "+s.sample(v.Type()))
	case v.Kind() == reflect.Slice && n.Kind == yaml.SequenceNode:
		s.sequence(d, n, v, path, tag)
	case v.Kind() == reflect.Slice:
		d.reject(n.Line, path, "is not a list", "write each value on a line of its own after \"- \"")
	case n.Kind == yaml.ScalarNode:
		s.scalar(d, n, v, path)
	default:
		d.reject(n.Line, path, "is not a single value", "set it to "+s.sample(v.Type()))
	}
}

// mapping decodes a mapping into a struct, continuing past invalid keys.
func (s Shape) mapping(d *Document, n *yaml.Node, v reflect.Value, path string) {
	seen := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		field, known := fieldOf(v.Type(), key)
		if known {
			key.Value = field.Tag.Get("yaml") // paths use the schema's spelling
		}
		at := join(path, userfile.QuoteKey(key.Value))
		if first, twice := seen[key.Value]; twice {
			d.reject(key.Line, at, fmt.Sprintf("is already set on line %d", first), "keep one of the two")
			continue
		}
		seen[key.Value] = key.Line
		if !known {
			d.reject(key.Line, at, "unknown key", DidYouMean(key.Value, Keys(v.Type())))
			continue
		}
		d.lines[at] = key.Line
		s.node(d, value, v.FieldByIndex(field.Index), at, field.Tag)
	}
}

func (s Shape) sequence(d *Document, n *yaml.Node, v reflect.Value, path string, tag reflect.StructTag) {
	list := reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content))
	for i, value := range n.Content {
		at := fmt.Sprintf("%s[%d]", path, i)
		d.lines[at] = value.Line
		s.node(d, value, list.Index(i), at, tag)
	}
	if list.Len() == 0 {
		list = reflect.Zero(v.Type()) // normalize to nil, so that equal drills compare equal
	}
	v.Set(list)
}

// scalar decodes a single value. The field decides its type, so quotes make no difference.
func (s Shape) scalar(d *Document, n *yaml.Node, v reflect.Value, path string) {
	value, ok := parseScalar(v.Type(), n.Value)
	if !ok {
		sample := s.sample(v.Type())
		noun, _, _ := strings.Cut(sample, ",") // without the example
		d.reject(n.Line, path, fmt.Sprintf("%q is not %s", n.Value, noun), "write "+sample)
		return
	}
	v.Set(reflect.ValueOf(value).Convert(v.Type()))
}

// parseScalar returns a value that is convertible to t.
func parseScalar(t reflect.Type, text string) (value any, ok bool) {
	if t == durationType {
		return userfile.ParseDuration(text)
	}
	switch t.Kind() {
	case reflect.String:
		return text, true
	case reflect.Bool:
		return userfile.ParseBool(text)
	case reflect.Int, reflect.Int64:
		n, ok := userfile.ParseInt(text)
		return n, ok && !t.OverflowInt(n)
	case reflect.Uint64:
		if n, err := strconv.ParseUint(text, 10, 64); err == nil { // may exceed an int64
			return n, true
		}
		n, ok := userfile.ParseInt(text)
		return n, ok && n >= 0
	case reflect.Float64:
		return userfile.ParseFloat(text)
	default:
		return nil, false
	}
}
