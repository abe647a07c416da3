// Package strict validates YAML against a Go type. An unknown key, wrong unit or duplicate is a
// [Problem] with a file, line, key and remedy. All problems are found in one pass.
package strict

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Document checks a YAML file against a Go type. It records each key's line and all problems, and
// drops invalid values so that the rest can be decoded.
type Document struct {
	name     string
	shape    reflect.Type
	lines    map[string]int  // line of each key and list item, by path
	bad      map[string]bool // paths whose value was dropped
	above    map[string]bool // ancestors of bad paths
	problems Problems
}

// New returns an empty document for the named file and struct type.
func New(name string, shape reflect.Type) *Document {
	return &Document{name: name, shape: shape, lines: map[string]int{}, bad: map[string]bool{}, above: map[string]bool{}}
}

// Decode adds the valid values to the given map and records problems in d. It always returns nil.
func (d *Document) Decode(data []byte, into map[string]any) error {
	root, ok := d.parse(data)
	if !ok {
		return nil
	}
	if !d.node(root, d.shape, "") {
		return nil
	}
	if err := root.Decode(&into); err != nil {
		d.Fail(1, "", err.Error(), "write it as plain YAML")
	}
	return nil
}

// parse reads the single YAML document of a file.
func (d *Document) parse(data []byte) (*yaml.Node, bool) {
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	var doc, next yaml.Node
	switch err := decoder.Decode(&doc); {
	case errors.Is(err, io.EOF):
		return nil, false // an empty file is valid here; the caller reports missing keys
	case err != nil:
		d.syntax(err)
		return nil, false
	}
	switch err := decoder.Decode(&next); {
	case err == nil:
		d.reject(next.Line, "", "a second YAML document", "keep one document per file")
	case !errors.Is(err, io.EOF):
		d.syntax(err)
	}
	if len(doc.Content) != 1 || d.problems != nil {
		return nil, false
	}
	return doc.Content[0], true
}

// yamlLine finds the line in the yaml package's messages ("line 3: …").
var yamlLine = regexp.MustCompile(`^line (\d+): `)

func (d *Document) syntax(err error) {
	what := strings.TrimPrefix(err.Error(), "yaml: ")
	line := 1
	if m := yamlLine.FindStringSubmatch(what); len(m) == 2 {
		line, _ = strconv.Atoi(m[1]) // the pattern matches only digits; overflow is harmless
		what = strings.TrimPrefix(what, m[0])
	}
	d.Taint("") // nothing was parsed, so suppress errors about missing keys
	remedy := "fix the syntax at or just above this line"
	if strings.Contains(what, "did not find expected key") {
		// The parser reports the start of the block, not the offending line.
		remedy = "check this and the following lines for wrong indentation or a missing quote or colon"
	}
	d.Fail(line, "", "invalid YAML: "+what, remedy)
}

// Err returns the recorded [Problems], or nil.
func (d *Document) Err() error {
	if len(d.problems) == 0 {
		return nil
	}
	return d.problems.sorted(d.name)
}

// Report records a problem that carries its own source.
func (d *Document) Report(p Problem) { d.problems = append(d.problems, p) }

// Fail records a problem at a line of the file.
func (d *Document) Fail(line int, path, what, remedy string) {
	d.problems = append(d.problems, Problem{Source: d.name, Line: max(line, 1), Path: path, What: what, Remedy: remedy})
}

// reject taints path, records a problem and returns false.
func (d *Document) reject(line int, path, what, remedy string) bool {
	d.Taint(path)
	d.Fail(line, path, what, remedy)
	return false
}

// Taint marks the value at path as invalid, which suppresses follow-on errors.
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

// node compares a node with its type and reports whether it can be decoded.
func (d *Document) node(n *yaml.Node, t reflect.Type, path string) bool {
	switch {
	case n.Kind == yaml.AliasNode || n.Anchor != "":
		return d.reject(n.Line, path, "YAML anchors and aliases are not supported", "write the value out")
	case n.Tag == "!!null" && IsMapping(t):
		// A section whose keys are all commented out is present but empty.
		*n = yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: n.Line}
		return true
	case n.Tag == "!!null":
		return d.reject(n.Line, path, "has no value", "set it to "+Sample(t)+", or remove the line")
	case IsMapping(t):
		if name, can := reflect.Zero(t).Interface().(Named); can && n.Kind == yaml.ScalarNode {
			return d.named(n, t, path, name)
		}
		if n.Kind != yaml.MappingNode {
			return d.reject(n.Line, path, "is not a mapping", "set it to "+Sample(t))
		}
		return d.mapping(n, t, path)
	case t.Kind() == reflect.Slice:
		if n.Kind != yaml.SequenceNode {
			return d.reject(n.Line, path, "is not a list", "write each value on a line of its own after \"- \"")
		}
		return d.sequence(n, t.Elem(), path)
	case n.Kind != yaml.ScalarNode:
		return d.reject(n.Line, path, "is not a single value", "set it to "+Sample(t))
	default:
		return d.scalar(n, t, path)
	}
}

// Named is implemented by mapping types that can be abbreviated to a name.
type Named interface {
	// Named expands name to keys and values. For an unknown name it returns nil, a problem and a
	// remedy.
	Named(name string) (values map[string]string, what, remedy string)
}

// named replaces the scalar n with the mapping that it abbreviates.
func (d *Document) named(n *yaml.Node, t reflect.Type, path string, by Named) bool {
	values, what, remedy := by.Named(n.Value)
	if values == nil {
		return d.reject(n.Line, path, what, remedy)
	}
	*n = yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: n.Line}
	for _, f := range fieldsOf(t) {
		value := yaml.Node{Kind: yaml.ScalarNode, Value: values[f.key], Line: n.Line}
		value.Tag = value.ShortTag() // resolve the tag as for an unquoted scalar
		n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: f.key, Line: n.Line}, &value)
	}
	return d.mapping(n, t, path)
}

// mapping checks a mapping and drops its invalid entries, so that it can always be decoded.
func (d *Document) mapping(n *yaml.Node, t reflect.Type, path string) bool {
	fields := fieldsOf(t)
	seen := map[string]int{}
	kept := n.Content[:0:0]
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if first, duplicate := seen[key.Value]; duplicate {
			d.Fail(key.Line, Join(path, Quote(key.Value)), fmt.Sprintf("is already set on line %d", first), "keep one of the two")
			continue
		}
		seen[key.Value] = key.Line
		typ, known := typeOf(fields, key)
		if !known {
			d.Fail(key.Line, Join(path, Quote(key.Value)), "no such key", didYouMean(key.Value, keysOf(t)))
			continue
		}
		at := Join(path, key.Value)
		d.lines[at] = key.Line
		if d.node(value, typ, at) {
			kept = append(kept, key, value)
		}
	}
	n.Content = kept
	return true
}

func typeOf(fields []field, key *yaml.Node) (reflect.Type, bool) {
	for _, f := range fields {
		if key.Kind == yaml.ScalarNode && f.key == key.Value {
			return f.typ, true
		}
	}
	return nil, false
}

// sequence checks a list. One invalid item drops the whole list, since removing only that item
// would shift the indexes in later messages.
func (d *Document) sequence(n *yaml.Node, item reflect.Type, path string) bool {
	ok := true
	for i, value := range n.Content {
		at := fmt.Sprintf("%s[%d]", path, i)
		d.lines[at] = value.Line
		ok = d.node(value, item, at) && ok
	}
	if !ok {
		d.Taint(path)
	}
	return ok
}

// tagsOf returns the YAML tags allowed for a scalar of type t. Strings are never converted to or
// from numbers and booleans.
func tagsOf(t reflect.Type) string {
	switch {
	case t == durationType, t.Kind() == reflect.String, reflect.PointerTo(t).Implements(textType):
		return "!!str"
	case t.Kind() == reflect.Bool:
		return "!!bool"
	case t.Kind() == reflect.Float64:
		return "!!float !!int"
	default:
		return "!!int"
	}
}

func (d *Document) scalar(n *yaml.Node, t reflect.Type, path string) bool {
	_, err := ParseScalar(t, n.Value)
	switch fits := strings.Contains(tagsOf(t), n.Tag); {
	case !fits && t.Kind() == reflect.String:
		return d.reject(n.Line, path, fmt.Sprintf("YAML reads %s as %s, not as a string", n.Value, kindOf(n.Tag)), fmt.Sprintf("put it in quotes: %q", n.Value))
	case !fits && n.Tag == "!!str" && err == nil:
		return d.reject(n.Line, path, fmt.Sprintf("%q is a string because it is quoted", n.Value), "write it without quotes: "+n.Value)
	case !fits:
		return d.reject(n.Line, path, fmt.Sprintf("%q is not %s", n.Value, noun(t)), "write "+Sample(t))
	case err != nil:
		return d.reject(n.Line, path, err.Error(), "write "+Sample(t))
	}
	return true
}

// kindOf describes a YAML tag for error messages.
func kindOf(tag string) string {
	switch tag {
	case "!!int", "!!float":
		return "a number"
	case "!!bool":
		return "true or false"
	case "!!timestamp":
		return "a date"
	default:
		return "a " + strings.TrimPrefix(tag, "!!")
	}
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

// Tainted reports whether path, an ancestor or a descendant was dropped, in which case the decoded
// value is meaningless.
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

// plainKey matches keys that need no quoting.
var plainKey = regexp.MustCompile(`^[\w-]{1,64}$`)

// Quote quotes and truncates a user-supplied key, if needed, for use in a message.
func Quote(key string) string {
	if plainKey.MatchString(key) {
		return key
	}
	return strconv.Quote(key[:min(len(key), 64)])
}
