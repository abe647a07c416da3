package engine

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/drills"
)

var zoneSeeds = flag.Int("zone-seeds", 0, "compare the zone's name with the models' names in all drills, over this many seeds")

// TestZoneName checks that drills hold with clients on the zone's own name, and that these fare as well as clients on
// the models' names. Where regions have different models, they may take one hop longer.
func TestZoneName(t *testing.T) {
	t.Parallel()
	const bound = 1.1
	names := []string{"all-pods-of-a-model", "one-place-model", "remote-model"}
	if *zoneSeeds > 0 {
		names = drills.Names()
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			d, err := drills.Load(name)
			if err != nil {
				t.Fatal(err)
			}
			own := runWithName(t, *d, "model")
			if name == "all-pods-of-a-model" {
				// It expects the second model's requests to stay. On one name, they leave with the clients of the first.
				d.Want = slices.DeleteFunc(d.Want, func(e simulations.Expectation) bool { return e.Region != "" })
			}
			zone := runWithName(t, *d, "zone")
			hop := forwardingHop(t, d).Seconds()
			t.Logf("%-26s errors %.1f / %.1f, p50 %.3f / %.3f s, p99 %.3f / %.3f s", name, zone.errors, own.errors, zone.p50, own.p50, zone.p99, own.p99)
			if zone.errors > bound*own.errors || zone.p50 > bound*own.p50+hop || zone.p99 > bound*own.p99+hop {
				t.Errorf("the zone's name exceeds %g times the models' names, plus a hop of %.3f s", bound, hop)
			}
			if len(zone.missed)+len(own.missed) > 0 {
				t.Logf("by seed, the zone's name misses %v, and the models' names %v", zone.missed, own.missed)
			}
			if zone.missed[d.Seed] != nil {
				t.Error("the drill does not hold on the zone's name")
			}
		})
	}
}

// meanResult holds a drill's means over seeds, and the checks that any seed has missed.
type meanResult struct {
	errors, p50, p99 float64
	missed           map[uint64][]simulations.Check
}

func runWithName(t *testing.T, d simulations.Drill, name string) (mean meanResult) {
	t.Helper()
	d.Clients.SDK.Name = name
	mean.missed = map[uint64][]simulations.Check{}
	seeds := max(1, *zoneSeeds)
	for range seeds {
		r := run(t, &d, &Rhumb{})
		mean.errors += float64(r.Totals.Errors) / float64(seeds)
		mean.p50 += r.Totals.P50.Seconds() / float64(seeds)
		mean.p99 += r.Totals.P99.Seconds() / float64(seeds)
		if !r.Verdict(&d).OK() {
			mean.missed[d.Seed] = slices.DeleteFunc(r.Checks, func(c simulations.Check) bool { return c.Held })
		}
		d.Seed++
	}
	return mean
}

// forwardingHop returns the shortest RTT between two regions with different models, or 0 if all have the same.
func forwardingHop(t *testing.T, d *simulations.Drill) time.Duration {
	t.Helper()
	w, err := newWorld(d, &Rhumb{})
	if err != nil {
		t.Fatal(err)
	}
	var hops []time.Duration
	for i, from := range d.World.Regions {
		for j, to := range d.World.Regions {
			if !slices.EqualFunc(from.Models, to.Models, func(a, b simulations.Model) bool { return a.Name == b.Name }) {
				hops = append(hops, w.Between(i, j))
			}
		}
	}
	if len(hops) == 0 {
		return 0
	}
	return slices.Min(hops)
}

// TestForwardedRequestsTakeTheirTurn overloads the only copy of a model. Clients who enter elsewhere must wait no longer
// than those who are sent to it.
func TestForwardedRequestsTakeTheirTurn(t *testing.T) {
	t.Parallel()
	d := parse(t, `
for: 60s
world:
  regions:
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, pods: 4, slots: 16}]}
    - {name: us, at: aws/us-east-1, models: [{name: llama, pods: 4, slots: 16}, {name: large, pods: 1, slots: 16}]}
clients: {places: [{at: GB, weight: 1}, {at: US, weight: 5}]}
load: [{model: llama, fill: 0.5}, {model: large, fill: 0.9}]
timeline: [{at: 0s, do: surge, model: large, by: 1.4}]
`)
	own := run(t, d, &Rhumb{}).Totals
	d.Clients.SDK.Name = "zone"
	zone := run(t, d, &Rhumb{}).Totals
	if own.P99 < 5*time.Second || zone.Forwarded == 0 {
		t.Fatalf("the drill has no queue or no forwarding: %+v, %+v", own, zone)
	}
	if zone.Errors > 0 || zone.P999 > own.P999*11/10 {
		t.Errorf("the zone's name has %d errors and a p99.9 of %v; the model's has %v", zone.Errors, zone.P999, own.P999)
	}
}
