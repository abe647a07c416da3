// Package network is how far things are from each other in a simulated world, and what
// their packets suffer between.
package network

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// lastMile is the deviation of a last mile's logarithm over time: the 95th percentile of
// personal devices' round trips is 3.5 times their median.
var lastMile = math.Log(3.5) / 1.645

// backbone is by how much of itself a round trip between two regions wavers at most: the
// 95th percentile of measured ones is 3 % above the median.
const backbone = 0.03

// Options say what there is, and how packets fare where nothing is wrong.
type Options struct {
	// Cells are where clients and resolvers are.
	Cells, Regions, Directors []Spot
	// Measured round trips between cloud regions; all others are estimated by distance.
	// Nil measures none.
	Measured *Matrix
	// Jitter is the median of last miles' round trips, and Loss the share of packets that
	// are lost.
	Jitter time.Duration
	Loss   float64
	Rand   *rand.Rand
}

// Network is a world's network. It is for one goroutine.
type Network struct {
	rng    *rand.Rand
	jitter time.Duration
	loss   float64
	// Round trips as they are in the middle, by cell and region, region and region, cell
	// and director, and director and region.
	Clients, Peers, Askers, Watchers [][]time.Duration
	// Weather is what each region's paths suffer.
	Weather []Weather
	cut     map[[2]Node]bool
}

// Weather is what a region's paths suffer for a while.
type Weather struct {
	Loss   float64
	Delay  time.Duration // one way
	Hidden bool          // nothing passes
	Silent bool          // no gossip passes
}

// Node is a region or a director, for cuts between two of them.
type Node int

// Region is the node of a region.
func Region(i int) Node { return Node(i) }

// Director is the node of a director.
func Director(i int) Node { return Node(-1 - i) }

// New makes a network.
func New(o Options) *Network {
	m := o.Measured
	if m == nil {
		m = &Matrix{}
	}
	return &Network{
		rng: o.Rand, jitter: o.Jitter, loss: o.Loss, Weather: make([]Weather, len(o.Regions)), cut: map[[2]Node]bool{},
		Clients: m.trips(o.Cells, o.Regions), Peers: m.trips(o.Regions, o.Regions),
		Askers: m.trips(o.Cells, o.Directors), Watchers: m.trips(o.Directors, o.Regions),
	}
}

// Spot is a place on the network.
type Spot struct {
	At    regions.Location
	Known bool
	Code  string // of a cloud region, like "aws/eu-west-1"; empty for any other place
}

// Client is one round trip between a client of a cell and a region.
func (n *Network) Client(cell, region int) time.Duration {
	return n.Clients[cell][region] + n.Mile() + 2*n.Weather[region].Delay
}

// Shortest is the round trip that a client's connections to a region show, the shortest of a dozen:
// little of the last mile is in it.
func (n *Network) Shortest(cell, region int) regions.Micros {
	return regions.MicrosOf(n.Clients[cell][region] + n.jitter/4 + 2*n.Weather[region].Delay)
}

// Asker is one round trip between a resolver in a cell and a director.
func (n *Network) Asker(cell, director int) time.Duration { return n.Askers[cell][director] }

// Peer is one round trip between two regions.
func (n *Network) Peer(a, b int) time.Duration {
	return n.waver(n.Peers[a][b]) + 2*(n.Weather[a].Delay+n.Weather[b].Delay)
}

// Watcher is one round trip between a director and a region.
func (n *Network) Watcher(director, region int) time.Duration {
	return n.waver(n.Watchers[director][region]) + 2*n.Weather[region].Delay
}

// Mile is what a last mile adds to a round trip.
func (n *Network) Mile() time.Duration {
	if n.jitter == 0 {
		return 0
	}
	return time.Duration(float64(n.jitter) * math.Exp(lastMile*n.rng.NormFloat64()))
}

func (n *Network) waver(rtt time.Duration) time.Duration {
	return rtt + time.Duration(backbone*n.rng.Float64()*float64(rtt))
}

// Lost reports whether a datagram to or from a region is lost.
func (n *Network) Lost(region int) bool {
	w := &n.Weather[region]
	return w.Hidden || n.Chance(n.loss) || n.Chance(w.Loss)
}

// Chance reports whether something happens whose probability is p.
func (n *Network) Chance(p float64) bool { return p > 0 && n.rng.Float64() < p }

// Resent is what lost packets add to an exchange over TCP with a region: each that is
// Lost is sent again after a while (RFC 6298: a second for a SYN, and 200 ms at least in
// Linux where the round trip is known).
func (n *Network) Resent(region, packets int, syn bool) time.Duration {
	p := 1 - (1-n.loss)*(1-n.Weather[region].Loss)
	if p == 0 {
		return 0
	}
	var sum time.Duration
	for i := range packets {
		again := 200 * time.Millisecond
		if syn && i == 0 {
			again = time.Second
		}
		for ; n.Chance(p) && again < time.Minute; again *= 2 {
			sum += again
		}
	}
	return sum
}

// Cut cuts two nodes off from each other, or ends that.
func (n *Network) Cut(a, b Node, cut bool) { n.cut[pair(a, b)] = cut }

// Hears reports that gossip passes between a director and a region, but for loss.
func (n *Network) Hears(director, region int) bool {
	w := &n.Weather[region]
	return !w.Hidden && !w.Silent && n.Reaches(Director(director), Region(region))
}

// Reaches reports that two nodes are not cut off from each other.
func (n *Network) Reaches(a, b Node) bool { return !n.cut[pair(a, b)] }

func pair(a, b Node) [2]Node { return [2]Node{min(a, b), max(a, b)} }
