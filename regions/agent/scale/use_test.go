package scale_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/scale"
)

// useAgent takes the snapshots of one agent.
type useAgent struct {
	t     *testing.T
	facts *scale.Facts
}

// want takes a snapshot after the given time, and checks the demand in slots and in pods. An unlisted model counts as zero.
func (a *useAgent) want(after time.Duration, traffic scale.Traffic, slots, pods float64, models ...core.ModelStatus) {
	a.t.Helper()
	traffic.Previous = a.facts
	traffic.PodSize = func(core.ModelName) (_, _ core.MilliSlots) { return core.Slots(4), 0 }
	a.facts = scale.NewFacts(epoch.Add(after), true, models, traffic)
	all, err := scale.Demand(a.facts, a.facts.At)
	var gotSlots, gotPods, low float64
	for i, s := range all {
		gotSlots += float64(s.Demand) / 1000
		gotPods += a.facts.Models[i].PodsOrFirst()
		low += a.facts.Models[i].LowPods()
	}
	if err != nil || gotSlots != slots || gotPods != pods || low != 0 {
		a.t.Errorf("after %v: %v slots and %v pods, of which %v low, %v; want %v and %v", after, gotSlots, gotPods, low, err, slots, pods)
	}
}

const least = 0.001

func TestRequestBetweenSnapshotsKeepsDemandAboveZero(t *testing.T) {
	a := useAgent{t: t}
	m := core.ModelStatus{Name: "llama"}
	a.want(0, scale.Traffic{}, 0, 0, m)
	m.Arrivals++
	a.want(time.Second, scale.Traffic{}, least, least, m)
	a.want(5*time.Minute, scale.Traffic{}, least, least, m)
	a.want(5*time.Minute+time.Second, scale.Traffic{}, 0, 0, m)
}

func TestUseLastsFromTheEndOfARequest(t *testing.T) {
	idle := core.ModelStatus{Name: "llama"}
	for name, c := range map[string]struct {
		status  core.ModelStatus
		traffic scale.Traffic
	}{
		"running": {status: core.ModelStatus{Name: "llama", InFlight: 1}},
		"queued":  {status: core.ModelStatus{Name: "llama", Queued: 1}},
		"refused": {idle, scale.Traffic{Refused: map[core.ModelName]int{"llama": 1}}},
		"spilled": {idle, scale.Traffic{SpilledOut: map[core.ModelName]core.MilliSlots{"llama": core.Slots(1)}}},
	} {
		t.Run(name, func(t *testing.T) {
			a := useAgent{t: t}
			a.want(0, c.traffic, 1, 0.25, c.status)
			a.want(time.Hour, c.traffic, 1, 0.25, c.status)
			a.want(time.Hour+time.Minute, scale.Traffic{}, least, least, idle)
			a.want(time.Hour+2*time.Minute, scale.Traffic{}, least, least) // the model has left with its last pod
			a.want(time.Hour+scale.InUseFor, scale.Traffic{}, 0, 0)
			if len(a.facts.Models) != 0 {
				t.Errorf("still listed: %+v", a.facts.Models)
			}
		})
	}
}

func TestNewAgentKeepsPodsButStartsNone(t *testing.T) {
	a := useAgent{t: t}
	with := func(pods core.PodCounts) core.ModelStatus {
		return core.ModelStatus{Name: "llama", Pods: pods}
	}
	a.want(0, scale.Traffic{}, 0, 0, with(core.PodCounts{}))
	a.want(time.Second, scale.Traffic{}, least, least, with(core.PodCounts{Ready: 1}))
	a.want(2*time.Second, scale.Traffic{}, 0, 0, with(core.PodCounts{Draining: 1, Gone: 1}))
	a.want(scale.InUseFor-1, scale.Traffic{}, least, least, with(core.PodCounts{Ready: 1}))
	a.want(scale.InUseFor, scale.Traffic{}, 0, 0, with(core.PodCounts{Ready: 1}))
}
