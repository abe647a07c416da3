package geotest

import (
	"bytes"
	"testing"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// TestCity checks that a generated database loads and that its samples cover many cells.
func TestCity(t *testing.T) {
	data, units, err := City(1, 2000, 500)
	if err != nil {
		t.Fatal(err)
	}
	m, err := geo.Open(data)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[core.CellID]int{}
	for _, unit := range units {
		seen[m.Locate(unit.Addr()).Cell]++
	}
	if len(units) != 500 || len(seen) < 50 || seen[core.UnknownCell] > 0 {
		t.Errorf("%d samples in %d cells, %d in none", len(units), len(seen), seen[core.UnknownCell])
	}
	again, _, err := City(1, 2000, 500)
	if err != nil || !bytes.Equal(data, again) {
		t.Errorf("another database for the same seed, %v", err)
	}
}
