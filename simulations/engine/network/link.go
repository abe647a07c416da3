package network

import (
	"math"
	"slices"
	"time"
)

const (
	packetBytes  = 1500
	payloadBytes = 1448
	// linkBuffer is the longest time that a packet waits for a link before it is dropped.
	linkBuffer = 100 * time.Millisecond
)

// CUBIC's parameters (RFC 9438), and TCP's initial and minimum windows in packets.
const (
	cubicC        = 0.4
	cubicBeta     = 0.7
	renoIncrease  = 3 * (1 - cubicBeta) / (1 + cubicBeta)
	initialWindow = 10
	minWindow     = 2
)

// AnyRegion as an end of a [Link] matches all regions.
const AnyRegion = -1

// Link limits the path between the gateways of two regions, in both directions. All uploads that one region sends
// through a Link share its rate.
type Link struct {
	A, B int
	Mbit float64 // 0 means no limit
	Loss float64 // probability for each packet

	free map[int]time.Duration // when the packets that each region has sent will have left
}

// Blocked reports whether the link drops every packet. A nil link does not.
func (l *Link) Blocked() bool { return l != nil && l.Loss >= 1 }

func (l *Link) leads(from, to int) bool {
	return (l.A == from || l.A == AnyRegion) && (l.B == to || l.B == AnyRegion)
}

// transmit queues packets, and returns when the last one leaves.
func (l *Link) transmit(now time.Duration, from int, packets float64) time.Duration {
	if l.Mbit == 0 {
		return now
	}
	l.free[from] = max(now, l.free[from]) + time.Duration(packets*packetBytes*8/l.Mbit*float64(time.Microsecond))
	return l.free[from]
}

// AddLink applies l to the paths that it matches, in place of earlier links, until remove is called.
func (n *Network) AddLink(l Link) (remove func()) {
	l.free = map[int]time.Duration{}
	n.links = append(n.links, &l)
	return func() { n.links = slices.DeleteFunc(n.links, func(other *Link) bool { return other == &l }) }
}

// Link returns the link between two regions, or nil if their path has no limits.
func (n *Network) Link(from, to int) *Link {
	for _, l := range slices.Backward(n.links) {
		if l.leads(from, to) || l.leads(to, from) {
			return l
		}
	}
	return nil
}

// Reply samples the time in which a packet of a response crosses from one region to another. If it is lost, it is sent
// again after TCP's retransmission timeout.
func (n *Network) Reply(from, to int) time.Duration {
	rtt := n.Peer(to, from)
	if l := n.Link(from, to); l != nil && n.Chance(l.Loss) {
		return rtt/2 + rtt + minTimeout
	}
	return rtt / 2
}

// Upload is a body on its way between two regions. It has an open TCP connection of its own, which has been idle and so
// begins in slow start. The congestion control is CUBIC.
type Upload struct {
	net      *Network
	from, to int
	rtt      time.Duration
	left     float64 // packets
	window   float64
	// peak is the window at the latest loss, or 0 in slow start. lostAt is the time of that loss.
	peak   float64
	lostAt time.Duration
	reno   float64 // the window that Reno would have, below which CUBIC does not stay
}

// NewUpload returns an upload of so many bytes that has sent nothing yet.
func (n *Network) NewUpload(from, to, bytes int, rtt time.Duration) *Upload {
	return &Upload{net: n, from: from, to: to, rtt: rtt, left: float64(bytes/payloadBytes + 1), window: initialWindow}
}

// Send sends one window of packets. If that completes the body, it returns the time until the body has arrived. Otherwise
// it returns the time until Send is to be called again.
func (u *Upload) Send(now time.Duration) (wait time.Duration, complete bool) {
	rtt, link := u.rtt, u.net.Link(u.from, u.to)
	switch {
	case link == nil:
		return rtt / 2, true
	case link.Blocked():
		return rtt + minTimeout, false
	}
	packets := min(u.left, math.Floor(u.window))
	queued := link.transmit(now, u.from, packets) - now
	u.left -= packets
	switch {
	case u.net.Chance(1 - math.Pow(1-link.Loss, packets)):
		u.left++
		u.shrink(now)
	case queued > rtt+linkBuffer:
		u.shrink(now)
	default:
		u.grow(now + rtt)
	}
	if u.left == 0 {
		return queued + rtt/2, true
	}
	return max(rtt, queued), false
}

func (u *Upload) shrink(now time.Duration) {
	u.peak, u.lostAt = u.window, now
	u.window = max(minWindow, cubicBeta*u.window)
	u.reno = u.window
}

// grow sets the window for the round that begins at the given time.
func (u *Upload) grow(at time.Duration) {
	if u.peak == 0 {
		u.window *= 2
		return
	}
	plateau := math.Cbrt(u.peak * (1 - cubicBeta) / cubicC)
	cubic := u.peak + cubicC*math.Pow((at-u.lostAt).Seconds()-plateau, 3)
	u.reno += renoIncrease
	u.window = min(max(cubic, u.reno), 1.5*u.window)
}
