// Package network models latency, packet loss, partitions and the links between regions in a simulation.
package network

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// lastMile is the lognormal sigma of last-mile latency. For personal devices, the p95 RTT is
// 3.5 times the median, and the p95 of a normal distribution is 1.645 sigma above its median.
var lastMile = math.Log(3.5) / 1.645

// lastMileTail is where that distribution ends, in sigmas, at 14 times the median. Without an end, a network
// that has neither loss nor faults would now and then time out a connection.
const lastMileTail = 3.5

// backbone is the maximum jitter between regions, as a fraction of the RTT. It is 3% because measured p95
// RTTs are that far above the median.
const backbone = 0.03

// Options describes the topology and the fault-free behaviour of a network.
type Options struct {
	// Cells holds the locations of clients and their resolvers.
	Cells, Regions, Directors []Spot
	// Measured holds known RTTs and may be nil. Other RTTs are estimated from distance.
	Measured *Matrix
	// Jitter is the median last-mile RTT, and Loss is the packet loss probability.
	Jitter time.Duration
	Loss   float64
	Rand   *rand.Rand
}

// Network is a simulated network. It is not safe for concurrent use.
type Network struct {
	rng    *rand.Rand
	jitter time.Duration
	loss   float64
	// Clients, Peers, Askers and Watchers hold RTTs without jitter or faults. They are indexed as
	// Clients[cell][region], Peers[region][region], Askers[cell][director] for DNS queries, and
	// Watchers[director][region] for health information.
	Clients, Peers, Askers, Watchers [][]time.Duration
	// Weather holds the current impairment of each region.
	Weather []Weather
	cut     map[[2]Node]bool
	links   []*Link // oldest first
}

// Weather is a network impairment on all paths to and from a region.
type Weather struct {
	Loss   float64
	Delay  time.Duration // one way
	Hidden bool          // all packets are dropped
	Silent bool          // gossip is dropped
}

// Node identifies a region or a director in a partition.
type Node int

// Region returns the Node of the region with index i.
func Region(i int) Node { return Node(i) }

// Director returns the Node of the director with index i.
func Director(i int) Node { return Node(-1 - i) }

// New returns a network without faults.
func New(o Options) *Network {
	m := o.Measured
	if m == nil {
		m = &Matrix{}
	}
	return &Network{
		rng: o.Rand, jitter: o.Jitter, loss: o.Loss, Weather: make([]Weather, len(o.Regions)), cut: map[[2]Node]bool{},
		Clients: m.rtts(o.Cells, o.Regions), Peers: m.rtts(o.Regions, o.Regions),
		Askers: m.rtts(o.Cells, o.Directors), Watchers: m.rtts(o.Directors, o.Regions),
	}
}

// Spot is a location on the network.
type Spot struct {
	At    core.Location
	Known bool
	Code  string // cloud region, like "aws/eu-west-1"; otherwise empty
}

// Client samples the RTT between a client in a cell and a region.
func (n *Network) Client(cell, region int) time.Duration {
	return n.Clients[cell][region] + n.Mile() + 2*n.Weather[region].Delay
}

// Shortest returns the minimum RTT that a region would measure to a client over about a dozen samples.
// Being a minimum, it includes only a quarter of the median last-mile delay.
func (n *Network) Shortest(cell, region int) core.Micros {
	return core.MicrosOf(n.Clients[cell][region] + n.jitter/4 + 2*n.Weather[region].Delay)
}

// Asker returns the RTT between a resolver in a cell and a director.
func (n *Network) Asker(cell, director int) time.Duration { return n.Askers[cell][director] }

// Peer samples the RTT between two regions.
func (n *Network) Peer(a, b int) time.Duration {
	return n.addJitter(n.Peers[a][b]) + 2*(n.Weather[a].Delay+n.Weather[b].Delay)
}

// SteadyPeer returns the RTT between two regions without jitter.
func (n *Network) SteadyPeer(a, b int) time.Duration {
	return n.Peers[a][b] + 2*(n.Weather[a].Delay+n.Weather[b].Delay)
}

// Watcher samples the RTT between a director and a region.
func (n *Network) Watcher(director, region int) time.Duration {
	return n.addJitter(n.Watchers[director][region]) + 2*n.Weather[region].Delay
}

// Mile samples the delay that a client's access link (the last mile) adds to a round trip.
func (n *Network) Mile() time.Duration {
	if n.jitter == 0 {
		return 0
	}
	return time.Duration(float64(n.jitter) * math.Exp(lastMile*min(n.rng.NormFloat64(), lastMileTail)))
}

func (n *Network) addJitter(rtt time.Duration) time.Duration {
	return rtt + time.Duration(backbone*n.rng.Float64()*float64(rtt))
}

// Lost reports whether a datagram to or from a region is lost.
func (n *Network) Lost(region int) bool {
	w := &n.Weather[region]
	return w.Hidden || n.Chance(n.loss) || n.Chance(w.Loss)
}

// Chance returns true with probability p.
func (n *Network) Chance(p float64) bool { return p > 0 && n.rng.Float64() < p }

// minTimeout is the shortest retransmission timeout of TCP on Linux.
const minTimeout = 200 * time.Millisecond

// Resent samples the TCP retransmission delay for an exchange of packets with a region. The
// timeout starts at 1 s for a SYN (RFC 6298) and otherwise at minTimeout.
func (n *Network) Resent(region, packets int, syn bool) time.Duration {
	p := 1 - (1-n.loss)*(1-n.Weather[region].Loss)
	if p == 0 {
		return 0
	}
	var sum time.Duration
	for i := range packets {
		timeout := minTimeout
		if syn && i == 0 {
			timeout = time.Second
		}
		for ; n.Chance(p) && timeout < time.Minute; timeout *= 2 {
			sum += timeout
		}
	}
	return sum
}

// Cut partitions two nodes from each other if cut is true, and otherwise reconnects them.
func (n *Network) Cut(a, b Node, cut bool) { n.cut[pair(a, b)] = cut }

// Hears reports whether gossip can pass between a director and a region, ignoring random loss.
func (n *Network) Hears(director, region int) bool {
	w := &n.Weather[region]
	return !w.Hidden && !w.Silent && n.Reaches(Director(director), Region(region))
}

// Reaches reports whether there is no partition between two nodes.
func (n *Network) Reaches(a, b Node) bool { return !n.cut[pair(a, b)] }

func pair(a, b Node) [2]Node { return [2]Node{min(a, b), max(a, b)} }
