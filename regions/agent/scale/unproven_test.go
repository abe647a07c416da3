package scale

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestFailoverPodsDoNotRiseWithUnprovenPods(t *testing.T) {
	var facts *Facts
	for _, step := range []struct {
		pods, proven int
		isFull       bool
		want         float64
	}{{2, 1, false, 15}, {4, 20, false, 6}, {10, 8, false, 6}, {40, 2, false, 6}, {10, 30, false, 4}, {10, 12, true, 10}} {
		status := core.ModelStatus{
			Name: "m", Pods: core.PodCounts{Ready: uint16(step.pods)}, Unproven: !step.isFull,
			Proven: core.Slots(step.pods * step.proven), Slots: core.Slots(step.pods * max(8, 2*step.proven)),
		}
		facts = NewFacts(time.Time{}, true, []core.ModelStatus{status}, Traffic{
			Previous: facts, Failover: map[core.ModelName]core.MilliSlots{"m": core.Slots(120)},
			PodSize: func(core.ModelName) (_, _ core.MilliSlots) { return core.Slots(step.proven), 0 },
		})
		if got, _ := facts.Models[0].FailoverPods(); got != step.want {
			t.Errorf("%+v: got %g pods", step, got)
		}
	}
}

func TestFailoverPodsHoldTheConversations(t *testing.T) {
	var facts *Facts
	for _, pods := range []uint16{2, 0} { // a region without pods remembers their size
		status := core.ModelStatus{Name: "m", Pods: core.PodCounts{Ready: pods}, CacheTokens: 1_000_000 * uint64(pods)}
		facts = NewFacts(time.Time{}, true, []core.ModelStatus{status}, Traffic{
			Previous: facts, Failover: map[core.ModelName]core.MilliSlots{"m": core.Slots(64)},
			FailoverContexts: func(time.Time, core.ModelName) uint64 { return 4_500_000 },
			PodSize:          func(core.ModelName) (_, _ core.MilliSlots) { return core.Slots(64), 0 },
		})
		if got, _ := facts.Models[0].FailoverPods(); got != 5 {
			t.Errorf("with %d pods: got %g, want the 5 pods that the conversations fill to 90%%", pods, got)
		}
	}
}
