package wire_test

import (
	"reflect"
	"testing"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// A need for no pods must differ from the row of an older director, which has no figure.
func TestSpillRowFailover(t *testing.T) {
	for _, c := range []struct {
		slots core.MilliSlots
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

func TestSpillRowDescribesItsTargets(t *testing.T) {
	row := sampleSpillRow()
	target := &row.Targets[0]
	target.RTT, target.IsHelper = 70_000, true
	target.Status = &core.ModelStatus{Name: row.Model, Pods: core.PodCounts{Ready: 4}, InFlight: 30, Residence: 8_000_000, CacheTokens: 1 << 20}
	if got, err := wire.DecodeSpillRow(must(wire.EncodeSpillRow(row))); err != nil || !reflect.DeepEqual(got, row) {
		t.Errorf("got %+v, %v; want %+v", got, err, row)
	}
	target.Status.InFlight = wire.MaxRequests + 1
	if _, err := wire.EncodeSpillRow(row); err == nil {
		t.Error("an impossible load was accepted")
	}
}
