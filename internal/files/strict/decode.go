package strict

import (
	"reflect"
)

// Codec reads and writes structs whose types need a syntax of their own.
type Codec struct {
	// Texts holds the types that are written as scalars. A slice type may also be written as a list.
	Texts map[reflect.Type]Text
	// Terse holds the struct types whose zero fields are not written.
	Terse map[reflect.Type]bool
	// NilLists reads an empty list as nil, so that a struct that is written and read again stays equal.
	NilLists bool
	// NeedsKeys refuses a section or list item that has no value. Otherwise a stray "-" adds an item with the defaults.
	NeedsKeys bool
}

// Text converts between a type and a YAML scalar.
type Text struct {
	// Like describes a valid value for error messages: "a fraction, like 0.7 or 70%".
	Like string
	// Parse and Format convert the value, given its struct field's tag. Format returns "" for a
	// slice that must be written as a list.
	Parse  func(text string, tag reflect.StructTag) (any, error)
	Format func(value any, tag reflect.StructTag) string
}

// Read decodes YAML into the struct that into points to. Omitted keys leave fields unchanged, so callers set defaults
// first. The returned document holds any problems.
func Read(name string, data []byte, into any) *Document { return Codec{}.Read(name, data, into) }

// Read is like the function [Read], with the syntax of c.
func (c Codec) Read(name string, data []byte, into any) *Document {
	v := reflect.ValueOf(into).Elem()
	d := New(name, v.Type())
	d.codec = c
	d.read(data, v)
	return d
}

// Names converts a list of strings to another string type.
func Names[To, From ~string](names []From) (out []To) {
	for _, name := range names {
		out = append(out, To(name))
	}
	return out
}
