package geo

import (
	"fmt"
	"maps"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// File is the name and contents of a database file.
type File struct {
	Name string // for error messages
	Data []byte
}

// Merge is like [Open] for several databases. The first one that locates an address decides its cell, and the
// embedded database locates the addresses that none of them does.
func Merge(files []File, wanted ...core.CellID) (*Map, error) {
	builtIn, err := Default()
	if err != nil || len(files) == 0 {
		return builtIn, err
	}
	countries, err := centroids()
	if err != nil {
		return nil, err
	}
	parts := newParts(countries, wanted)
	var layers []layer
	for _, f := range files {
		l, err := readLayer(f.Data, parts)
		if err != nil {
			return nil, fmt.Errorf("load the GeoIP database %s: %w", f.Name, err)
		}
		layers = append(layers, l)
	}
	// The embedded database has only countries, whose cell indices are the same in every map.
	return newMap(append(layers, layer{builtIn.databases[0], builtIn.base4, builtIn.base6}), parts), nil
}

// newMap combines layers, of which earlier ones take precedence.
func newMap(layers []layer, parts *subdivisions) *Map {
	m := &Map{parts: slices.Sorted(maps.Keys(parts.seen)), declared4: declared(4, nil), declared6: declared(6, nil)}
	v4, v6 := emptyTable(4), emptyTable(6)
	m.origin4, m.origin6 = v4, v6
	for i, l := range layers {
		m.databases = append(m.databases, l.Database)
		v4, v6 = v4.filledFrom(l.v4), v6.filledFrom(l.v6)
		m.origin4 = m.origin4.filledFrom(l.v4.coverage(uint16(i + 1)))
		m.origin6 = m.origin6.filledFrom(l.v6.coverage(uint16(i + 1)))
	}
	cells, to := parts.buildCells(v4)
	m.cells, m.base, m.sorted = cells, cells, sortCells(cells)
	m.base4, m.base6 = v4.renumbered(to), v6.renumbered(to)
	m.v4, m.v6 = m.base4.indexed(), m.base6.indexed()
	return m
}
