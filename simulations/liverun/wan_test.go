package liverun

import (
	"os"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/liverun/wan/link"
)

// TestNetworkFaults checks that network faults affect only the intended links and are reverted.
func TestNetworkFaults(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	if _, err := os.Stat("/dev/net/tun"); os.Geteuid() != 0 || err != nil {
		t.Skip("needs root and /dev/net/tun")
	}
	d := parse(t, small)
	g, err := openWAN(t.Context(), d)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := g.Close(); err != nil {
			t.Error(err)
		}
	}()
	shape := func(from, to string) link.Shape {
		for _, l := range g.Links() {
			if l.From == from && l.To == to {
				return l.Shape
			}
		}
		t.Fatalf("no link from %s to %s", from, to)
		return link.Shape{}
	}
	home := placeSite(d, "GB")
	before := shape(home, "eu-west")
	if before.Delay <= 0 || before.Jitter != d.World.Network.Jitter {
		t.Errorf("client link: %v", before)
	}
	for _, x := range []struct {
		fault      simulations.Fault
		from, to   string
		is         func(link.Shape) bool
		unaffected [2]string
	}{
		{simulations.Fault{Do: simulations.HideRegion, Region: "eu-west"}, home, "eu-west", func(s link.Shape) bool { return s.Cut }, [2]string{home, "us-east"}},
		{simulations.Fault{Do: simulations.Partition, Director: "ns1", To: "us-east"}, "us-east", "ns1", func(s link.Shape) bool { return s.Cut }, [2]string{home, "ns1"}},
		{simulations.Fault{Do: simulations.Weather, Region: "eu-west", Loss: 100, Delay: 50 * time.Millisecond}, home, "eu-west", func(s link.Shape) bool {
			return s.Loss == link.Whole/10 && s.Delay == before.Delay+50*time.Millisecond
		}, [2]string{home, "us-east"}},
	} {
		was, unaffected := shape(x.from, x.to), shape(x.unaffected[0], x.unaffected[1])
		end, err := g.inject(&x.fault)
		if err != nil {
			t.Fatal(err)
		}
		if s := shape(x.from, x.to); !x.is(s) || shape(x.unaffected[0], x.unaffected[1]) != unaffected {
			t.Errorf("%s: %v, and %v", &x.fault, s, shape(x.unaffected[0], x.unaffected[1]))
		}
		if err := end(t.Context()); err != nil || shape(x.from, x.to) != was {
			t.Errorf("%s has ended: %v, %v", &x.fault, shape(x.from, x.to), err)
		}
	}
}
