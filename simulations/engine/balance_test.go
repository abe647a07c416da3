package engine

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

var sweep = flag.Int("sweep", 0, "compare the default balancer with round-robin at every size and load, with this many seeds")

// meanTTFT returns the means of a drill's p50 and p99 over consecutive seeds.
func meanTTFT(t *testing.T, text string, seeds int) (p50, p99 time.Duration) {
	t.Helper()
	for seed := range seeds {
		d := parse(t, text)
		d.Seed += uint64(seed)
		totals := run(t, d, &Rhumb{}).Totals
		p50, p99 = p50+totals.P50, p99+totals.P99
	}
	return p50 / time.Duration(seeds), p99 / time.Duration(seeds)
}

// oneRegion returns a drill of four pods with the given model and load settings.
func oneRegion(model, load string) string {
	return fmt.Sprintf(`
for: 5m
warm: 1m
world: {regions: [{name: us, at: aws/us-east-1, models: [{name: llama, pods: 4, %s}]}]}
clients: {places: [{at: us}], prefixes: 200}
load: [{%s}]`, model, load)
}

// TestDefaultKeepsUpWithRoundRobin checks that the default's p50 and p99 time to first token are at
// most 5% above round-robin's. make suite NAME=balance-sweep runs the whole grid.
func TestDefaultKeepsUpWithRoundRobin(t *testing.T) {
	t.Parallel()
	sizes, fills, seeds := []int{8, 128}, []float64{0.3, 0.8}, 1
	if *sweep > 0 {
		sizes, fills, seeds = []int{8, 16, 32, 64, 128, 256, 512}, []float64{0.3, 0.5, 0.7, 0.9}, *sweep
	}
	for _, slots := range sizes {
		seeds := max(seeds, 32/slots) // small pods serve so few requests that one run's median varies by 5%
		for _, fill := range fills {
			t.Run(fmt.Sprintf("%d slots at %g", slots, fill), func(t *testing.T) {
				t.Parallel()
				load := fmt.Sprint("fill: ", fill)
				p50, p99 := meanTTFT(t, oneRegion(fmt.Sprint("slots: ", slots), load), seeds)
				r50, r99 := meanTTFT(t, oneRegion(fmt.Sprintf("slots: %d, balance: round-robin", slots), load), seeds)
				median, tail := float64(p50)/float64(r50), float64(p99)/float64(r99)
				t.Logf("%3d slots at %.0f%%: p50 %4d ms (%.2f of round-robin's), p99 %5d ms (%.2f)", slots, 100*fill, p50.Milliseconds(), median, p99.Milliseconds(), tail)
				if median > 1.05 || tail > 1.05 {
					t.Error("more than 5% behind round-robin")
				}
			})
		}
	}
}

// TestUnknownSlotsAreFound checks that pods of 64 slots serve nearly as well without any configured
// slots, with and without engine metrics.
func TestUnknownSlotsAreFound(t *testing.T) {
	t.Parallel()
	const load = "fill: 0.7"
	want50, want99 := meanTTFT(t, oneRegion("slots: 64", load), 1)
	for _, model := range []string{"slots: 64, learn_slots: true", "slots: 64, learn_slots: true, no_metrics: true"} {
		if p50, p99 := meanTTFT(t, oneRegion(model, load), 1); p50 > want50*11/10 || p99 > want99*13/10 {
			t.Errorf("%s: p50 %v and p99 %v; with configured slots %v and %v", model, p50, p99, want50, want99)
		}
	}
}

// TestBusyPodsAreNotEjected uses round-robin, under which prompts often wait behind long ones. That
// must not make a healthy pod look slow.
func TestBusyPodsAreNotEjected(t *testing.T) {
	t.Parallel()
	ejected := 0
	count := func(w *World) {
		for _, p := range w.regions[0].agents[0].pool.Pods() {
			if p.State == core.PodEjected {
				ejected++
			}
		}
	}
	_, err := Watch(t.Context(), parse(t, oneRegion("slots: 256, balance: round-robin", "fill: 0.7")), &Rhumb{}, Observer{Second: count})
	if err != nil || ejected > 0 {
		t.Errorf("pods were ejected for %d pod-seconds; error: %v", ejected, err)
	}
}

// TestDefaultKeepsConversations compares the default with round-robin, which reads most of each history again.
// The run has too few requests for a p99.
func TestDefaultKeepsConversations(t *testing.T) {
	t.Parallel()
	const load = "rate: 2, shared: {prompts: 1, tokens: 2000, turns: 5}"
	brief := strings.NewReplacer("for: 5m", "for: 100s", "warm: 1m", "warm: 40s").Replace
	p50, _ := meanTTFT(t, brief(oneRegion("slots: 64", load)), 1)
	r50, _ := meanTTFT(t, brief(oneRegion("slots: 64, balance: round-robin", load)), 1)
	if p50 > r50*3/4 {
		t.Errorf("p50 %v; with round-robin %v", p50, r50)
	}
}
