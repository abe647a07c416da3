package onepool

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// movedShares returns the share of the single requests whose clients DNS has sent away from the first region, and that of the
// conversations which had a second turn there before it lost pods.
func movedShares(t *testing.T, drill simulations.Drill) (singles, conversations float64) {
	t.Helper()
	var all, moved, began float64
	isAway, earlyTurns, hasLeft := map[uint64]bool{}, map[uint64]int{}, map[uint64]bool{}
	loss := drill.Timeline[len(drill.Timeline)-1].At
	observer := engine.Observer{
		Reached: func(id uint64, _ *simulations.Load, region *simulations.Region) {
			if _, seen := isAway[id]; !seen {
				isAway[id] = region.Name != drill.World.Regions[0].Name
			}
		},
		Ended: func(id uint64, r simulations.Request) {
			switch talk := r.Conversation; {
			case talk == 0 && r.Arrived >= drill.Warm:
				if all++; isAway[id] {
					moved++
				}
			case talk != 0 && r.Arrived < loss && !isAway[id]:
				if earlyTurns[talk]++; earlyTurns[talk] == 2 {
					began++
				}
			case earlyTurns[talk] >= 2 && isAway[id]:
				hasLeft[talk] = true
			}
		},
	}
	if _, err := engine.Watch(t.Context(), &drill, &engine.Rhumb{}, observer); err != nil || began == 0 {
		t.Fatal(began, err)
	}
	return moved / all, float64(len(hasLeft)) / began
}

func TestAFewConversationsStayWhileOtherClientsMove(t *testing.T) {
	slowtest.SkipSlow(t, "each drill runs in one goroutine")
	for name, skippedFaults := range map[string]int{"thin uplink": 0, "fast uplink": 1} {
		drill := readDrill(t, "few-agents")
		drill.Timeline = drill.Timeline[skippedFaults:]
		for drill.Seed = 1; drill.Seed <= 3; drill.Seed++ {
			if singles, conversations := movedShares(t, drill); singles < 0.25 || conversations > 0 {
				t.Errorf("%s, seed %d: DNS has moved %.2f of the single requests and %.2f of the conversations", name, drill.Seed, singles, conversations)
			}
		}
	}
}
