package pool_test

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// behind returns one worker of llama for each letter.
func behind(letters string, slots int) map[core.ModelName]engine.Workers {
	return map[core.ModelName]engine.Workers{
		"llama": {Count: len(letters), IDs: strings.Split(letters, ""), Slots: slots, Source: core.SlotsReported},
	}
}

func wantCapacity(t *testing.T, p *pool.Pool, when string, pods, slots int) {
	t.Helper()
	if m := p.Models(epoch, nil)[0]; m.Pods.Taking() != pods || m.Slots != core.Slots(slots) {
		t.Errorf("%s: got %d pods and %v slots, want %d and %d", when, m.Pods.Taking(), m.Slots, pods, slots)
	}
}

func TestFrontendsOfOnePoolCountOnce(t *testing.T) {
	p := ready("a=llama b=llama c=llama")
	p.SetWorkers("a", behind("xyz", 5))
	p.SetWorkers("b", behind("xyz", 5))
	p.SetWorkers("c", behind("w", 5))
	wantCapacity(t, p, "two pools", 4, 20)
	if each, _ := p.PodSize("llama"); each != core.Slots(5) {
		t.Errorf("an autoscaler gets %v slots for each worker", each)
	}
	for range 20 {
		claim(t, p, "llama")
	}
	if _, refusal := p.Claim(epoch, core.Query{Request: core.Request{Model: "llama"}}); refusal != pool.Full {
		t.Errorf("a request beyond the workers' slots is %v", refusal)
	}
	p.SetChecks(epoch, "a", "llama", checksFor[core.PodGone])
	wantCapacity(t, p, "without a frontend", 4, 20)
	p.SetWorkers("b", behind("z", 5))
	wantCapacity(t, p, "with fewer workers", 2, 10)
	p.SetWorkers("b", nil)
	wantCapacity(t, p, "with a pod that is no longer a router", 2, 13)
}

func TestRouterSlots(t *testing.T) {
	for name, c := range map[string]struct {
		pod         string
		each, slots int
	}{
		"assumed for each worker":     {"a=llama", 0, 24},
		"configured for the pod":      {"a=llama:100", 0, 100},
		"capped by the pod's":         {"a=llama:10", 5, 10},
		"reported, and below the cap": {"a=llama:100", 5, 15},
	} {
		p := ready(c.pod)
		p.SetWorkers("a", behind("xyz", c.each))
		wantCapacity(t, p, name, 3, c.slots)
	}
}

func TestLearnedSlotsFollowWorkers(t *testing.T) {
	p := inferring("a=llama")
	p.SetWorkers("a", behind("xy", 0))
	runStreams(t, p, 16)
	wantCapacity(t, p, "after 16 prompt streams", 2, 32)
	p.SetWorkers("a", behind("x", 0))
	wantCapacity(t, p, "with half of the workers", 1, 16)
}

func TestSharedLoadIsDivided(t *testing.T) {
	p := ready("a=llama b=llama")
	workers := map[core.ModelName]engine.Workers{"llama": {Count: 2, IDs: []string{"pool"}, Slots: 5, LoadIsShared: true}}
	for _, id := range []core.PodID{"a", "b"} {
		p.SetWorkers(id, workers)
	}
	for _, id := range []core.PodID{"a", "b"} {
		p.SetFacts(epoch, id, "llama", core.Facts{Active: 8, At: epoch})
	}
	claim(t, p, "llama")
	claim(t, p, "llama")
	if _, refusal := p.Claim(epoch, core.Query{Request: core.Request{Model: "llama"}}); refusal != pool.Full {
		t.Errorf("the eleventh request of the pool is %v", refusal)
	}
}
