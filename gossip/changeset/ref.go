package changeset

import (
	"cmp"
	"maps"
	"slices"
)

// Ref names a record.
type Ref struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
}

func (r Ref) String() string { return r.Kind + " " + r.Name }

// Ref returns the name of the changed record.
func (c *Change) Ref() Ref { return Ref{c.Kind, c.Name} }

// SortedRefs returns the keys of a map, ordered by kind and name.
func SortedRefs[V any](all map[Ref]V) []Ref {
	return slices.SortedFunc(maps.Keys(all), func(a, b Ref) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
}
