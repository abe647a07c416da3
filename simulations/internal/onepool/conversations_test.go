package onepool

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// movedShares returns the shares of the single requests and of the turns whose clients DNS has sent away from the first region.
func movedShares(t *testing.T, drill simulations.Drill) (singles, turns float64) {
	t.Helper()
	var world *engine.World
	all, moved, seen := map[bool]float64{}, map[bool]float64{}, map[uint64]bool{}
	observer := engine.Observer{
		Begin: func(w *engine.World) { world = w },
		Reached: func(id uint64, load *simulations.Load, region *simulations.Region) {
			if isTurn := load.Shared.Turns > 1; !seen[id] && world.Now() >= drill.Warm {
				if all[isTurn]++; region.Name != drill.World.Regions[0].Name {
					moved[isTurn]++
				}
			}
			seen[id] = true
		},
	}
	if _, err := engine.Watch(t.Context(), &drill, &engine.Rhumb{}, observer); err != nil {
		t.Fatal(err)
	}
	return moved[false] / all[false], moved[true] / all[true]
}

func TestAFewConversationsStayWhileOtherClientsMove(t *testing.T) {
	slowtest.SkipSlow(t, "each drill runs in one goroutine")
	for name, skippedFaults := range map[string]int{"thin uplink": 0, "fast uplink": 1} {
		drill := readDrill(t, "few-agents")
		drill.Timeline = drill.Timeline[skippedFaults:]
		for drill.Seed = 1; drill.Seed <= 3; drill.Seed++ {
			singles, turns := movedShares(t, drill)
			t.Log(name, singles, turns)
			if singles < 0.25 || turns > singles/3 {
				t.Errorf("%s, seed %d: DNS has moved %.2f of the single requests and %.2f of the turns", name, drill.Seed, singles, turns)
			}
		}
	}
}
