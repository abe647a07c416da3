// Package yamlfile reads and writes YAML that has the shape of Go structs, to the
// letter: an unknown key, a wrong unit or a duplicate is a problem that names file and
// line and says what to do, and all problems of a file are found at once. What a file
// leaves out stays as it was, so defaults are what the value held before.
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

// Shape is how values are written that are more than YAML's own.
type Shape struct {
	// Texts are the types that are written as a text. A list may be among them: then it
	// is written as a text or as a list.
	Texts map[reflect.Type]Text
	// Terse are the structs whose fields are left out of what is written if they are
	// zero. All other structs are written whole.
	Terse map[reflect.Type]bool
}

// Text is a type that is written as a text.
type Text struct {
	// Like is an example with its article: "a share like 0.7 or 70%".
	Like string
	// Parse reads it, and Format writes it; the tag is that of the struct's field. Format
	// gives "" for a list that has no text.
	Parse  func(text string, tag reflect.StructTag) (any, error)
	Format func(value any, tag reflect.StructTag) string
}

// maxSize is more than a hundred times the longest drill; what is larger is no drill,
// and would be read into many times its size.
const maxSize = 1 << 20

var durationType = reflect.TypeFor[time.Duration]()

// Decode reads a file's text into the struct that into points to. What is wrong is in
// the document.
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

// parse reads the single YAML document of a file; an empty one is nil.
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
	// bareOver is a value that begins with ">", which YAML takes for a folded text.
	bareOver = regexp.MustCompile(`: *>=? *[\d.]`)
)

func (d *Document) syntax(err error, data []byte) {
	what, line := strings.TrimPrefix(err.Error(), "yaml: "), 1
	if m := yamlLine.FindStringSubmatch(what); len(m) == 2 {
		line, _ = strconv.Atoi(m[1]) // digits by the expression; 0 on overflow is harmless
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

// node reads a node into a value and reports whether it could.
func (s Shape) node(d *Document, n *yaml.Node, v reflect.Value, path string, tag reflect.StructTag) bool {
	if n.Kind == yaml.AliasNode || n.Anchor != "" {
		return d.cut(n.Line, path, "YAML anchors and aliases are not supported", "write the value out")
	}
	text, isText := s.Texts[v.Type()]
	switch {
	case n.Tag == "!!null":
		return d.cut(n.Line, path, "has no value", "set it to "+s.sample(v.Type())+", or remove the line")
	case isText && n.Kind == yaml.ScalarNode:
		value, err := text.Parse(n.Value, tag)
		if err != nil {
			return d.cut(n.Line, path, err.Error(), "write "+text.Like)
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
			return d.cut(n.Line, path, "is not a mapping", "set it to "+s.sample(v.Type()))
		}
		return s.mapping(d, n, v, path)
	case v.Kind() == reflect.Slice:
		if n.Kind != yaml.SequenceNode {
			return d.cut(n.Line, path, "is not a list", "write each value on a line of its own after \"- \"")
		}
		return s.sequence(d, n, v, path, tag)
	case n.Kind != yaml.ScalarNode:
		return d.cut(n.Line, path, "is not a single value", "set it to "+s.sample(v.Type()))
	}
	return s.scalar(d, n, v, path)
}

// mapping reads the keys of a mapping. A wrong one leaves the others' values as they are.
func (s Shape) mapping(d *Document, n *yaml.Node, v reflect.Value, path string) bool {
	ok, seen := true, map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		at := join(path, quote(key.Value))
		if first, twice := seen[key.Value]; twice {
			ok = d.cut(key.Line, at, fmt.Sprintf("is already set on line %d", first), "keep one of the two")
			continue
		}
		seen[key.Value] = key.Line
		field, known := fieldOf(v.Type(), key)
		if !known {
			ok = d.cut(key.Line, at, "unknown key", DidYouMean(key.Value, Keys(v.Type())))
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
		list = reflect.Zero(v.Type()) // an empty list is none, so that equal drills are equal
	}
	v.Set(list)
	return ok
}

// scalar reads a single value. Texts may look like numbers, but not like nothing or like
// true and false; numbers have no quotes.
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
			return d.cut(n.Line, path, fmt.Sprintf("%s is not a YAML string", n.Value), fmt.Sprintf("put it in quotes: %q", n.Value))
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
		return d.cut(n.Line, path, wrong, "write "+s.sample(v.Type()))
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
