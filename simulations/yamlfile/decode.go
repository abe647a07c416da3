// Package yamlfile strictly decodes and encodes Go structs as YAML. It reports all unknown
// keys, wrong units and duplicates at once, each with its file, line and remedy. Omitted keys
// leave fields unchanged, so callers set defaults before decoding.
package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

// Shape defines custom encodings for Go types.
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

// maxSize bounds the memory used for parsing. It is over a hundred times the largest drill.
const maxSize = 1 << 20

var durationType = reflect.TypeFor[time.Duration]()

// Decode decodes data into the struct that into points to. Check [Document.Err] for problems.
func (s Shape) Decode(name string, data []byte, into any) *Document {
	d := &Document{name: name, lines: map[string]int{}}
	if len(data) > maxSize {
		d.failAt(1, "", fmt.Sprintf("has %d bytes, more than %d", len(data), maxSize), "check that this is the right file")
		return d
	}
	if root := d.parse(data); root != nil {
		s.node(d, root, reflect.ValueOf(into).Elem(), "", "")
	}
	return d
}

// parse returns the root of the file's only YAML document, or nil if it is empty or invalid.
func (d *Document) parse(data []byte) *yaml.Node {
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	var doc, next yaml.Node
	switch err := decoder.Decode(&doc); {
	case errors.Is(err, io.EOF):
		return nil
	case err != nil:
		d.syntax(err, data)
		return nil
	}
	switch err := decoder.Decode(&next); {
	case err == nil:
		d.failAt(next.Line, "", "unexpected second YAML document", "keep one document per file")
	case !errors.Is(err, io.EOF):
		d.syntax(err, data)
	}
	if len(doc.Content) != 1 || len(d.problems) > 0 {
		return nil
	}
	return doc.Content[0]
}

var (
	// yamlLine finds the line in the yaml package's messages ("line 3: …").
	yamlLine = regexp.MustCompile(`^line (\d+): `)
	// bareOver matches an unquoted bound starting with ">", which YAML reads as a folded
	// scalar.
	bareOver = regexp.MustCompile(`: *>=? *[\d.]`)
)

func (d *Document) syntax(err error, data []byte) {
	what, line := strings.TrimPrefix(err.Error(), "yaml: "), 1
	if m := yamlLine.FindStringSubmatch(what); len(m) == 2 {
		line, _ = strconv.Atoi(m[1]) // the pattern guarantees digits; overflow is harmless
		what = strings.TrimPrefix(what, m[0])
	}
	remedy := "fix the syntax at or just above this line"
	for i, text := range strings.Split(string(data), "\n") {
		if i+2 >= line && i <= line && bareOver.MatchString(text) {
			line, remedy = i+1, `put a bound that begins with > in quotes, as in ">=0.3"`
			break
		}
	}
	d.failAt(line, "", "invalid YAML: "+what, remedy)
}

// node decodes n into v and reports whether it succeeded.
func (s Shape) node(d *Document, n *yaml.Node, v reflect.Value, path string, tag reflect.StructTag) bool {
	if n.Kind == yaml.AliasNode || n.Anchor != "" {
		return d.reject(n.Line, path, "YAML anchors and aliases are not supported", "write the value out")
	}
	text, isText := s.Texts[v.Type()]
	switch {
	case n.Tag == "!!null":
		return d.reject(n.Line, path, "has no value", "set it to "+s.sample(v.Type())+", or remove the line")
	case isText && n.Kind == yaml.ScalarNode:
		value, err := text.Parse(n.Value, tag)
		if err != nil {
			return d.reject(n.Line, path, err.Error(), "write "+text.Like)
		}
		v.Set(reflect.ValueOf(value))
		return true
	case v.Kind() == reflect.Pointer:
		fresh := reflect.New(v.Type().Elem())
		if !s.node(d, n, fresh.Elem(), path, tag) {
			return false
		}
		v.Set(fresh)
		return true
	case v.Kind() == reflect.Struct && !isText:
		if n.Kind != yaml.MappingNode {
			return d.reject(n.Line, path, "is not a mapping", "set it to "+s.sample(v.Type()))
		}
		return s.mapping(d, n, v, path)
	case v.Kind() == reflect.Slice:
		if n.Kind != yaml.SequenceNode {
			return d.reject(n.Line, path, "is not a list", "write each value on a line of its own after \"- \"")
		}
		return s.sequence(d, n, v, path, tag)
	case n.Kind != yaml.ScalarNode:
		return d.reject(n.Line, path, "is not a single value", "set it to "+s.sample(v.Type()))
	}
	return s.scalar(d, n, v, path)
}

// mapping decodes a mapping into a struct, continuing past invalid keys.
func (s Shape) mapping(d *Document, n *yaml.Node, v reflect.Value, path string) bool {
	ok, seen := true, map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		at := join(path, quote(key.Value))
		if first, twice := seen[key.Value]; twice {
			ok = d.reject(key.Line, at, fmt.Sprintf("is already set on line %d", first), "keep one of the two")
			continue
		}
		seen[key.Value] = key.Line
		field, known := fieldOf(v.Type(), key)
		if !known {
			ok = d.reject(key.Line, at, "unknown key", DidYouMean(key.Value, Keys(v.Type())))
			continue
		}
		d.lines[at] = key.Line
		ok = s.node(d, value, v.FieldByIndex(field.Index), at, field.Tag) && ok
	}
	return ok
}

func (s Shape) sequence(d *Document, n *yaml.Node, v reflect.Value, path string, tag reflect.StructTag) bool {
	ok, list := true, reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content))
	for i, value := range n.Content {
		at := fmt.Sprintf("%s[%d]", path, i)
		d.lines[at] = value.Line
		ok = s.node(d, value, list.Index(i), at, tag) && ok
	}
	if list.Len() == 0 {
		list = reflect.Zero(v.Type()) // normalize to nil, so that equal drills compare equal
	}
	v.Set(list)
	return ok
}

// scalar decodes a single value. Strings accept unquoted numbers but not null or booleans.
// Numbers must be unquoted.
func (s Shape) scalar(d *Document, n *yaml.Node, v reflect.Value, path string) bool {
	number := n.Tag == "!!int" || n.Tag == "!!float"
	wrong := fmt.Sprintf("%q is not %s", n.Value, noun(s.sample(v.Type())))
	var err error
	switch {
	case v.Type() == durationType:
		var duration time.Duration
		if duration, err = time.ParseDuration(n.Value); err == nil {
			v.SetInt(int64(duration))
		}
		wrong = fmt.Sprintf("%q is not a duration with a unit", n.Value)
	case v.Kind() == reflect.String:
		if !number && n.Tag != "!!str" {
			return d.reject(n.Line, path, fmt.Sprintf("%s is not a YAML string", n.Value), fmt.Sprintf("put it in quotes: %q", n.Value))
		}
		v.SetString(n.Value)
	case v.Kind() == reflect.Bool:
		if n.Tag != "!!bool" || n.Value != "true" && n.Value != "false" {
			err = strconv.ErrSyntax
		}
		v.SetBool(n.Value == "true")
	case !number:
		err = strconv.ErrSyntax
	default:
		err = setNumber(v, n.Value)
	}
	if err != nil {
		return d.reject(n.Line, path, wrong, "write "+s.sample(v.Type()))
	}
	return true
}

func setNumber(v reflect.Value, text string) error {
	switch v.Kind() {
	case reflect.Int, reflect.Int64:
		n, err := strconv.ParseInt(text, 10, v.Type().Bits())
		if err == nil {
			v.SetInt(n)
		}
		return err
	case reflect.Uint64:
		n, err := strconv.ParseUint(text, 10, 64)
		if err == nil {
			v.SetUint(n)
		}
		return err
	case reflect.Float64:
		n, err := strconv.ParseFloat(text, 64)
		if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
			return strconv.ErrSyntax
		}
		v.SetFloat(n)
		return nil
	default:
		return fmt.Errorf("cannot decode YAML into unsupported type %v", v.Type())
	}
}
