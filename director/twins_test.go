package director

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// twinWorld has the regions a and b in one place, and all clients beside them.
func twinWorld(each core.ModelStatus) *world {
	w := newWorld().region("a", 0, each).region("b", 0, each).region("c", 9, each)
	w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"c0": 1_000_000}}
	return w
}

func TestTwinsShareClientsWithoutMovingConversations(t *testing.T) {
	for _, stickyShare := range []core.Permille{0, 100} {
		each := model("llama", 100, 5, 0)
		each.CanForward, each.StickyShare = true, stickyShare
		table := twinWorld(each).plan(epoch.Add(wellHeard))
		for _, service := range []core.ModelName{"llama", core.Apex} {
			got := map[core.RegionID]bool{}
			resolver := client(0, 0)
			for resolver.Turn = 1; resolver.Turn < 50; resolver.Turn++ {
				got[first(table, service, resolver)] = true
			}
			if a := share(table, service, 0, "a"); a != rowEntries/2 || (len(got) == 1) != (stickyShare > 0) {
				t.Errorf("%q with an anchor of %d: a has %d of 256 shares, and one resolver gets %v", service, stickyShare, a, got)
			}
		}
	}
}

func TestClientsOfTwinsStillExploreOtherRegions(t *testing.T) {
	w := twinWorld(model("llama", 100, 5, 0))
	w.in.Latency = boundedLatency{w.in.Latency.(line), map[core.RegionID]core.Micros{"a": 1_000, "b": 1_000, "c": 800}}
	table := w.plan(epoch)
	for n := range 1 << 10 {
		scout, _ := core.Scout(client(0, n).Unit)
		if got := first(table, "llama", client(0, n)); scout != (got == "c") {
			t.Fatalf("%v goes to %s", client(0, n).Unit, got)
		}
	}
}
