package roster

import (
	"cmp"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// SortEntries sorts a status's entries by name.
func SortEntries(entries []core.ModelStatus) {
	slices.SortFunc(entries, func(a, b core.ModelStatus) int { return cmp.Compare(a.Name, b.Name) })
}

// FindEntry returns the entry for a name in a sorted list, or nil.
func FindEntry(entries []core.ModelStatus, name core.ModelName) *core.ModelStatus {
	at, ok := slices.BinarySearchFunc(entries, name, func(m core.ModelStatus, name core.ModelName) int { return cmp.Compare(m.Name, name) })
	if !ok {
		return nil
	}
	return &entries[at]
}
