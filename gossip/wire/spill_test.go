package wire_test

import (
	"testing"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

// A need for no pods must differ from the row of an older director, which has no figure.
func TestSpillRowFailover(t *testing.T) {
	for _, c := range []struct {
		slots regions.MilliSlots
		has   bool
	}{{0, false}, {0, true}, {12_500, true}} {
		row := sampleSpillRow()
		row.Failover, row.HasFailover = c.slots, c.has
		got, err := wire.DecodeSpillRow(must(wire.EncodeSpillRow(row)))
		if err != nil {
			t.Fatal(err)
		}
		if got.Failover != c.slots || got.HasFailover != c.has {
			t.Errorf("%+v became %d, %v", c, got.Failover, got.HasFailover)
		}
	}
}
