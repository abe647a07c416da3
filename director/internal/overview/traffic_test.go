package overview

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestALostRegionsClientsAreShownWhileFewAreCounted(t *testing.T) {
	for counted, isEstimate := range map[int64]bool{3: true, 1000: false} {
		in := lose(fleet(10), "eu")
		in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"US": counted}}
		got := Traffic(plan(in), in, nil)[0]
		if got.Estimated != isEstimate || (len(got.Moves) > 0) != isEstimate {
			t.Errorf("with %d requests: estimated %t, moves %+v", counted, got.Estimated, got.Moves)
		}
	}
}
