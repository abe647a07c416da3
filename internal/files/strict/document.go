// Package strict decodes the YAML that users write into Go structs, whose "mapstructure" or "yaml" tags name the keys.
// An unknown key, wrong unit or duplicate is a [Problem] with a file, line, key and remedy. All problems are found in
// one pass.
//
// parse.go and expand.go turn text into a plain tree, document.go decodes the tree, and schema.go parses single values.
package strict

import (
	"fmt"
	"iter"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/internal/files/overlay"
	"github.com/rhumb-lb/rhumb/internal/files/spelling"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
)

// Document checks a YAML file against a Go type. It records each key's line and all problems, and
// drops invalid values so that the rest can be decoded.
type Document struct {
	name     string
	shape    reflect.Type
	codec    Codec
	lines    map[string]int  // line of each key and list item, by path
	bad      map[string]bool // paths whose value was dropped
	above    map[string]bool // ancestors of bad paths
	problems Problems

	ownName string // see [Document.Overlay]
	own     *yaml.Node
	implied []string // see [Document.Imply]
}

// New returns an empty document for the named file and struct type.
func New(name string, shape reflect.Type) *Document {
	return &Document{name: name, shape: shape, lines: map[string]int{}, bad: map[string]bool{}, above: map[string]bool{}}
}

// Decode adds the valid values to the given map, for viper, and records problems in d. It always returns nil.
func (d *Document) Decode(data []byte, into map[string]any) error {
	if root := d.read(data, reflect.New(d.shape).Elem()); root != nil {
		if err := root.Decode(&into); err != nil {
			d.Fail(1, "", err.Error(), "write it as plain YAML")
		}
	}
	return nil
}

// read decodes data into v, and returns the tree of the valid values, or nil.
func (d *Document) read(data []byte, v reflect.Value) *yaml.Node {
	root, p := ParseYAML(data)
	if p != nil {
		d.reject(p.Line, "", p.What, p.Remedy) // marks the whole file invalid, so no key is reported missing
	}
	root = d.withImplied(overlay.Merge(root, d.own))
	// A file without a document is valid here; the caller reports the missing keys.
	if root == nil || !d.node(root, v, "", "") {
		return nil
	}
	return root
}

// Err returns the recorded [Problems], or nil.
func (d *Document) Err() error {
	if len(d.problems) == 0 {
		return nil
	}
	return d.problems.sorted(d.name)
}

// Report records a problem that carries its own source. It hides the credentials of any URL that the problem quotes.
func (d *Document) Report(p Problem) {
	p.Path, p.What = backends.Redact(p.Path), backends.Redact(p.What)
	d.problems = append(d.problems, p)
}

// Fail records a problem at a line of the file.
func (d *Document) Fail(line int, path, what, remedy string) {
	d.Report(d.At(line, path, what, remedy))
}

// reject marks path as invalid (see [Document.Taint]), records a problem and returns false.
func (d *Document) reject(line int, path, what, remedy string) bool {
	d.Taint(path)
	d.Fail(line, path, what, remedy)
	return false
}

// Taint marks the value at path as invalid, so that later checks do not report it again.
func (d *Document) Taint(path string) {
	d.bad[path] = true
	for outer := range Parents(path) {
		d.above[outer] = true
	}
}

// Untaint clears the mark on path after a valid value has replaced the invalid one.
func (d *Document) Untaint(path string) { delete(d.bad, path) }

// Parents yields the ancestors of path, nearest first, ending with the root "".
func Parents(path string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for path != "" {
			path = path[:max(0, strings.LastIndexAny(path, ".["))]
			if !yield(path) {
				return
			}
		}
	}
}

// node decodes n into v, whose struct field has the given tag, and reports whether n is valid. It also rewrites keys and
// values to their canonical spelling.
func (d *Document) node(n *yaml.Node, v reflect.Value, path string, tag reflect.StructTag) bool {
	t := v.Type()
	text, isText := d.codec.Texts[t]
	isMapping := !isText && IsMapping(t)
	switch {
	case t.Kind() == reflect.Pointer:
		fresh := reflect.New(t.Elem())
		ok := d.node(n, fresh.Elem(), path, tag)
		if ok {
			v.Set(fresh)
		}
		return ok
	case n.Tag == "!!null" && isMapping && !d.codec.NeedsKeys:
		// A section whose keys are all commented out is present but empty.
		*n = yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: n.Line}
		return true
	case n.Tag == "!!null":
		return d.reject(n.Line, path, "has no value", "set it to "+d.sample(t)+", or remove the line")
	case isText && n.Kind == yaml.ScalarNode:
		value, err := text.Parse(n.Value, tag)
		if err != nil {
			return d.reject(n.Line, path, err.Error(), "write "+text.Like)
		}
		v.Set(reflect.ValueOf(value))
		return true
	case isMapping:
		if name, can := reflect.Zero(t).Interface().(Named); can && n.Kind == yaml.ScalarNode {
			return d.named(n, v, path, name)
		}
		if n.Kind != yaml.MappingNode {
			return d.reject(n.Line, path, "is not a mapping", "set it to "+Sample(t))
		}
		return d.mapping(n, v, path)
	case t.Kind() == reflect.Slice:
		if n.Kind != yaml.SequenceNode {
			return d.reject(n.Line, path, "is not a list", "write each value on a line of its own after \"- \"")
		}
		return d.sequence(n, v, path, tag)
	case n.Kind != yaml.ScalarNode:
		return d.reject(n.Line, path, "is not a single value", "set it to "+d.sample(t))
	default:
		return d.scalar(n, v, path)
	}
}

// sample is like [Sample], but knows the codec's types.
func (d *Document) sample(t reflect.Type) string {
	if text, ok := d.codec.Texts[t]; ok {
		return text.Like
	}
	return Sample(t)
}

// Named is implemented by mapping types that can be abbreviated to a name.
type Named interface {
	// Named expands name to keys and values. For an unknown name it returns nil, a problem and a
	// remedy.
	Named(name string) (values map[string]string, what, remedy string)
}

// named replaces the scalar n with the mapping that it abbreviates.
func (d *Document) named(n *yaml.Node, v reflect.Value, path string, by Named) bool {
	values, what, remedy := by.Named(n.Value)
	if values == nil {
		return d.reject(n.Line, path, what, remedy)
	}
	*n = yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: n.Line}
	for _, f := range fieldsOf(v.Type()) {
		value := yaml.Node{Kind: yaml.ScalarNode, Value: values[f.key], Line: n.Line}
		n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: f.key, Line: n.Line}, &value)
	}
	return d.mapping(n, v, path)
}

// mapping decodes a mapping into a struct. It drops the invalid entries, so the mapping itself is always valid.
func (d *Document) mapping(n *yaml.Node, v reflect.Value, path string) bool {
	fields := fieldsOf(v.Type())
	seen := map[string]int{}
	kept := n.Content[:0:0]
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		f, known := matchKey(fields, key)
		if first, duplicate := seen[key.Value]; duplicate {
			d.Fail(key.Line, Join(path, QuoteKey(key.Value)), fmt.Sprintf("is already set on line %d", first%ownLines), "keep one of the two")
			continue
		}
		seen[key.Value] = key.Line
		if !known {
			d.Fail(key.Line, Join(path, QuoteKey(key.Value)), "no such key", unknownKeyRemedy(key.Value, v.Type(), n.Style))
			continue
		}
		at := Join(path, key.Value)
		d.lines[at] = key.Line
		if d.node(value, v.Field(f.index), at, f.tag) {
			kept = append(kept, key, value)
		}
	}
	n.Content = kept
	return true
}

// matchKey returns the field that key names, and gives key that field's spelling.
func matchKey(fields []field, key *yaml.Node) (field, bool) {
	folded := spelling.FoldKey(key.Value)
	for _, f := range fields {
		if key.Kind == yaml.ScalarNode && f.key == folded {
			key.Tag, key.Value = "!!str", f.key
			return f, true
		}
	}
	return field{}, false
}

// sequence decodes a list. One invalid item drops the whole list, since removing only that item
// would shift the indexes in later messages.
func (d *Document) sequence(n *yaml.Node, v reflect.Value, path string, tag reflect.StructTag) bool {
	list, ok := reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content)), true
	for i, value := range n.Content {
		at := fmt.Sprintf("%s[%d]", path, i)
		d.lines[at] = value.Line
		ok = d.node(value, list.Index(i), at, tag) && ok
	}
	switch {
	case !ok:
		d.Taint(path)
	case list.Len() == 0 && d.codec.NilLists:
		v.SetZero()
	default:
		v.Set(list)
	}
	return ok
}

// scalar parses a single value. The schema decides its type, so quotes make no difference: "8" is
// a number where one is expected, and 123 is a name where one is expected.
func (d *Document) scalar(n *yaml.Node, v reflect.Value, path string) bool {
	value, err := setScalar(v, n.Value)
	if err != nil {
		return d.reject(n.Line, path, err.Error(), "write "+Sample(v.Type()))
	}
	n.Style, n.Value = 0, fmt.Sprint(value)
	switch value.(type) {
	case string:
		n.Tag = "!!str"
	case bool:
		n.Tag = "!!bool"
	case float64:
		n.Tag = "!!float"
	default:
		n.Tag = "!!int"
	}
	return true
}

// Line returns the line of path, or of its nearest ancestor in the file.
func (d *Document) Line(path string) int {
	if line, ok := d.lines[path]; ok {
		return line
	}
	for outer := range Parents(path) {
		if line, ok := d.lines[outer]; ok {
			return line
		}
	}
	return 1
}

// Has reports whether the file sets path.
func (d *Document) Has(path string) bool { return d.lines[path] > 0 }

// Tainted reports whether the value at path, or at one of its ancestors or descendants, was dropped as
// invalid, in which case the decoded value is meaningless.
func (d *Document) Tainted(path string) bool {
	if d.bad[path] || d.above[path] {
		return true
	}
	for outer := range Parents(path) {
		if d.bad[outer] {
			return true
		}
	}
	return false
}
