package roster

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
)

// SortEntries sorts a status's entries by name.
func SortEntries(entries []regions.ModelStatus) {
	slices.SortFunc(entries, func(a, b regions.ModelStatus) int { return cmp.Compare(a.Name, b.Name) })
}

// FindEntry returns the entry for a name in a sorted list, or nil.
func FindEntry(entries []regions.ModelStatus, name regions.ModelName) *regions.ModelStatus {
	at, ok := slices.BinarySearchFunc(entries, name, func(m regions.ModelStatus, name regions.ModelName) int { return cmp.Compare(m.Name, name) })
	if !ok {
		return nil
	}
	return &entries[at]
}
