package yamlfile

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/internal/files/spelling"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// Document holds the key positions and problems of a decoded file.
type Document struct {
	name     string
	lines    map[string]int // line of each key and list item, by path
	problems Problems
}

// Problem is one error in a file.
type Problem struct {
	Source string // file name; empty for values built in Go
	Line   int    // from 1; 0 without a file
	Path   string // key, like world.regions[0].name; empty for the whole file
	What   string // description of the error
	Remedy string // how to fix it
}

// String formats the problem as "FILE:LINE: path: what is wrong; what to do".
func (p Problem) String() string {
	var b strings.Builder
	if p.Source != "" {
		fmt.Fprintf(&b, "%s:%d: ", p.Source, p.Line)
	}
	if p.Path != "" {
		b.WriteString(p.Path + ": ")
	}
	return b.String() + p.What + "; " + p.Remedy
}

// Problems lists a file's errors in line order.
type Problems []Problem

// Error lists the problems, one per line.
func (ps Problems) Error() string {
	lines := make([]string, len(ps))
	for i, p := range ps {
		lines[i] = p.String()
	}
	return strings.Join(lines, "\n")
}

// Err returns all errors as [Problems], or nil.
func (d *Document) Err() error {
	if len(d.problems) == 0 {
		return nil
	}
	slices.SortStableFunc(d.problems, func(a, b Problem) int { return cmp.Compare(a.Line, b.Line) })
	return d.problems
}

// Has reports whether the file sets the key at path.
func (d *Document) Has(path string) bool { return d.lines[path] > 0 }

// Fail records a problem with the value at path.
func (d *Document) Fail(path, what, remedy string) { d.reject(d.line(path), path, what, remedy) }

// line returns the line of path, or of its nearest ancestor in the file.
func (d *Document) line(path string) int {
	for at := path; at != ""; at = parent(at) {
		if line, ok := d.lines[at]; ok {
			return line
		}
	}
	return 1
}

func parent(path string) string { return path[:max(0, strings.LastIndexAny(path, ".["))] }

func (d *Document) reject(line int, path, what, remedy string) {
	d.problems = append(d.problems, Problem{Source: d.name, Line: max(line, 1), Path: path, What: what, Remedy: remedy})
}

func join(prefix, key string) string {
	if prefix == "" {
		return key
	}
	return prefix + "." + key
}

// fieldOf returns the field of struct t that key names.
func fieldOf(t reflect.Type, key *yaml.Node) (reflect.StructField, bool) {
	folded := userfile.FoldKey(key.Value)
	for i := range t.NumField() {
		if f := t.Field(i); key.Kind == yaml.ScalarNode && userfile.FoldKey(f.Tag.Get("yaml")) == folded && folded != "" {
			return f, true
		}
	}
	return reflect.StructField{}, false
}

// Keys returns a struct's YAML keys in field order.
func Keys(t reflect.Type) []string {
	var keys []string
	for i := range t.NumField() {
		if key := t.Field(i).Tag.Get("yaml"); key != "" {
			keys = append(keys, key)
		}
	}
	return keys
}

// sample describes a valid value of type t for error messages.
func (s Shape) sample(t reflect.Type) string {
	if text, ok := s.Texts[t]; ok {
		return text.Like
	}
	if t == durationType {
		return "a duration with a unit, like 20s"
	}
	switch t.Kind() {
	case reflect.Pointer:
		return s.sample(t.Elem())
	case reflect.Struct:
		return "a mapping of " + strings.Join(Keys(t), ", ")
	case reflect.Slice:
		return "a list"
	case reflect.Bool:
		return "true or false"
	case reflect.String:
		return "a string"
	case reflect.Float64:
		return "a number, like 0.5"
	default:
		return "a whole number, like 8"
	}
}

// DidYouMean returns a hint for an unknown name: the closest known name, or else the full list.
func DidYouMean(name string, known []string) string {
	if best := spelling.Nearest(name, known); best != "" {
		return "did you mean " + best + "?"
	}
	if len(known) == 0 {
		return "none are defined"
	}
	return "use one of " + strings.Join(known, ", ")
}
