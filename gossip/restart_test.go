package gossip_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
)

// A director that restarts with neither state nor seeds knows the whole fleet within 2 s, which leaves a
// second for the process to start.
func TestRestartWithoutState(t *testing.T) {
	for _, c := range []struct {
		name string
		stop func(*cluster, string)
		down time.Duration
	}{
		{"unnoticed crash", (*cluster).kill, 0},
		{"crash", (*cluster).kill, time.Minute},
		{"shutdown", (*cluster).leave, 0},
		{"long shutdown", (*cluster).leave, 4 * time.Minute},
	} {
		t.Run(c.name, func(t *testing.T) {
			withCluster(t, func(w *cluster) {
				noSeeds := func(o *gossip.Options) {
					o.Seeds = nil
					o.EpochFromClock = true
				}
				director := w.add("ns1", noSeeds)
				w.agent("eu/a")
				w.agent("us/a")
				knowsFleet := func() bool { return director.Synced() && director.fresh(time.Second, "eu/a", "us/a") }
				w.until(converge, "the director knows the fleet", knowsFleet)
				advance(20 * time.Second) // new members exchange their state more often
				for range 2 {
					c.stop(w, "ns1")
					advance(c.down)
					director = w.add("ns1", noSeeds)
					w.until(2*time.Second, "the restarted director syncs", director.Synced)
					if !knowsFleet() {
						t.Fatalf("it synced with only %v", director.ages())
					}
				}
			})
		})
	}
}
