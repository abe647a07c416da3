package network

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/engine/clock"
)

const testRTT = 150 * time.Millisecond

func threeRegions() *Network {
	n := New(Options{Regions: make([]Spot, 3), Rand: rand.New(rand.NewPCG(1, 1))})
	n.Peers = [][]time.Duration{{0, testRTT, testRTT}, {testRTT, 0, testRTT}, {testRTT, testRTT, 0}}
	return n
}

// uploadAll starts an upload from region 0 to each target at once, and returns when the last has arrived.
func uploadAll(n *Network, bytes int, targets ...int) (last time.Duration) {
	var c clock.Clock
	for _, to := range targets {
		upload := n.NewUpload(0, to, bytes, testRTT)
		var send func()
		send = func() {
			wait, complete := upload.Send(c.Now())
			if complete {
				last = max(last, c.Now()+wait)
				return
			}
			c.After(wait, send)
		}
		send()
	}
	c.Run(time.Hour)
	return last
}

func TestUploadTimes(t *testing.T) {
	for name, c := range map[string]struct {
		link    Link
		bytes   int
		targets []int
		seconds float64
	}{
		"another path":               {Link{A: 1, B: 2, Mbit: 1}, 10e6, []int{1}, 0.075},
		"slow start":                 {Link{A: 0, B: 1, Mbit: 1000}, 400e3, []int{1}, 4.5 * 0.15},
		"the rate":                   {Link{A: 1, B: 0, Mbit: 5}, 10e6, []int{1}, 16.6},
		"uploads share a link":       {Link{A: 0, B: 1, Mbit: 5}, 2.5e6, []int{1, 1, 1, 1}, 16.6},
		"targets share an uplink":    {Link{A: 0, B: AnyRegion, Mbit: 5}, 5e6, []int{1, 2}, 16.6},
		"loss limits the window":     {Link{A: 0, B: 1, Mbit: 100, Loss: 0.01}, 10e6, []int{1}, 79}, // 1.31/√loss packets in a round trip
		"loss limits each by itself": {Link{A: 0, B: 1, Mbit: 100, Loss: 0.01}, 10e6, []int{1, 1}, 79},
	} {
		n := threeRegions()
		n.AddLink(c.link)
		if took := uploadAll(n, c.bytes, c.targets...).Seconds(); took < 0.85*c.seconds || took > 1.15*c.seconds {
			t.Errorf("%s: took %.3f s, want about %.3f s", name, took, c.seconds)
		}
	}
}

func TestLaterLinkAppliesUntilRemoved(t *testing.T) {
	n := threeRegions()
	n.AddLink(Link{A: AnyRegion, B: AnyRegion, Mbit: 100})
	remove := n.AddLink(Link{A: 0, B: 1, Loss: 1})
	if !n.Link(1, 0).Blocked() || n.Link(0, 2).Blocked() {
		t.Errorf("the links are %+v and %+v, want only the first blocked", n.Link(1, 0), n.Link(0, 2))
	}
	if remove(); n.Link(1, 0).Mbit != 100 {
		t.Errorf("the link is %+v, want the earlier one", n.Link(1, 0))
	}
}
