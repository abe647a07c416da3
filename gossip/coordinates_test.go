package gossip_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// TestTrips checks that a director learns inter-region RTTs at 10% loss and restores them on
// restart.
func TestTrips(t *testing.T) {
	withCluster(t, func(w *cluster) {
		w.net.Loss(100)
		// Members lie on a line in address order, which is the order they are added.
		spots := map[byte]time.Duration{1: 0, 2: 0, 3: 40 * time.Millisecond, 4: 90 * time.Millisecond, 5: 90 * time.Millisecond}
		w.net.Delay(func(from, to netip.AddrPort) time.Duration {
			a, b := from.Addr().As4(), to.Addr().As4()
			return time.Millisecond + (spots[a[3]] - spots[b[3]]).Abs()
		})
		d := w.add("d1", nil)
		for _, name := range []string{"eu-west/a", "us-east/a", "ap-south/a", "ap-south/b"} {
			w.agent(name)
		}
		want := []core.Trip{
			{A: "ap-south", B: "eu-west", RTT: 182_000}, {A: "ap-south", B: "us-east", RTT: 102_000}, {A: "eu-west", B: "us-east", RTT: 82_000},
		}
		right := func(p *proc) func() bool {
			return func() bool {
				return slices.EqualFunc(p.Trips(), want, func(got, want core.Trip) bool {
					return got.A == want.A && got.B == want.B && got.RTT == want.RTT && got.Error <= 100
				})
			}
		}
		took := w.until(time.Minute, "the director knows the distances", right(d))
		t.Logf("known after %v", took)

		memory := d.Memory()
		w.kill("d1")
		w.net.Isolate(w.addrs["d1"])
		again := w.add("d1", func(o *gossip.Options) { o.Memory = memory })
		if !right(again)() {
			t.Errorf("after a restart the distances are %v, want %v", again.Trips(), want)
		}
	})
}
