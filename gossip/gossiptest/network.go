// Package gossiptest provides an in-memory network of memberlist transports with delay, loss
// and partitions. It uses only timers and channels, so under testing/synctest minutes of
// gossip take less than a second.
package gossiptest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// queue is the number of packets or connections buffered per transport before drops.
const queue = 1024

// Network connects transports. It is safe for concurrent use.
type Network struct {
	mu         sync.Mutex
	rand       *rand.Rand
	transports map[netip.AddrPort]*Transport
	delay      func(from, to netip.AddrPort) time.Duration
	loss       core.Permille
	cut        func(from, to netip.AddrPort) bool
}

// NewNetwork returns a network with no faults. The seed determines which packets are lost,
// subject to goroutine scheduling.
func NewNetwork(seed uint64) *Network {
	return &Network{rand: rand.New(rand.NewPCG(seed, 0)), transports: map[netip.AddrPort]*Transport{}}
}

// Delay sets the one-way latency of packets and streams.
func (n *Network) Delay(f func(from, to netip.AddrPort) time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = f
}

// Loss sets the share of packets that are lost. Streams lose nothing.
func (n *Network) Loss(share core.Permille) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.loss = share
}

// Cut silently drops traffic in each direction for which f returns true and closes the
// affected streams. A nil f removes all partitions.
func (n *Network) Cut(f func(from, to netip.AddrPort) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut = f
	for _, t := range n.transports {
		for c := range t.streams {
			if n.cutLocked(c.from, c.to) {
				_ = c.Conn.Close()
			}
		}
	}
}

// Isolate partitions the given addresses from all others, in both directions.
func (n *Network) Isolate(addrs ...netip.AddrPort) {
	n.Cut(func(from, to netip.AddrPort) bool { return slices.Contains(addrs, from) != slices.Contains(addrs, to) })
}

// Heal removes all partitions.
func (n *Network) Heal() { n.Cut(nil) }

func (n *Network) cutLocked(from, to netip.AddrPort) bool { return n.cut != nil && n.cut(from, to) }

// routeLocked returns the destination transport and the latency to it, or nil if it is
// unreachable.
func (n *Network) routeLocked(from, to netip.AddrPort) (*Transport, time.Duration) {
	t := n.transports[to]
	if t == nil || n.cutLocked(from, to) {
		return nil, 0
	}
	if n.delay == nil {
		return t, 0
	}
	return t, n.delay(from, to)
}

// Transport is one member's memberlist transport on a Network.
type Transport struct {
	net     *Network
	addr    netip.AddrPort
	packets chan *memberlist.Packet
	conns   chan net.Conn
	running context.Context //nolint:containedctx // memberlist's Transport passes no context
	stop    context.CancelFunc
	streams map[*stream]struct{} // guarded by net.mu
	sent    atomic.Int64         // bytes in packets
	written atomic.Int64         // bytes in streams
	stalled atomic.Int64         // end of the stall in Unix nanoseconds
}

// Sent returns the bytes sent in packets, including lost ones.
func (t *Transport) Sent() int64 { return t.sent.Load() }

// Written returns the bytes sent over streams.
func (t *Transport) Written() int64 { return t.written.Load() }

// Stall simulates CPU starvation for d: sends block and incoming packets are delayed.
func (t *Transport) Stall(d time.Duration) { t.stalled.Store(time.Now().Add(d).UnixNano()) }

// stall returns the remaining stall time.
func (t *Transport) stall() time.Duration { return time.Until(time.Unix(0, t.stalled.Load())) }

var _ memberlist.NodeAwareTransport = (*Transport)(nil)

// Transport creates a transport at addr, replacing any previous one.
func (n *Network) Transport(addr netip.AddrPort) *Transport {
	n.mu.Lock()
	defer n.mu.Unlock()
	t := &Transport{
		net: n, addr: addr,
		packets: make(chan *memberlist.Packet, queue), conns: make(chan net.Conn, queue),
		streams: map[*stream]struct{}{},
	}
	t.running, t.stop = context.WithCancel(context.Background())
	n.transports[addr] = t
	return t
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (t *Transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.addr.Addr().AsSlice(), int(t.addr.Port()), nil
}

// PacketCh implements memberlist.Transport.
func (t *Transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *Transport) StreamCh() <-chan net.Conn { return t.conns }

// WriteTo implements memberlist.Transport.
func (t *Transport) WriteTo(b []byte, addr string) (time.Time, error) {
	now := time.Now()
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return now, fmt.Errorf("send a packet: %w", err)
	}
	if !t.wait(t.stall()) {
		return now, net.ErrClosed
	}
	t.sent.Add(int64(len(b)))
	n := t.net
	n.mu.Lock()
	peer, delay := n.routeLocked(t.addr, to)
	lost := n.loss > 0 && core.Permille(n.rand.IntN(int(core.Whole))) < n.loss
	n.mu.Unlock()
	if peer == nil || lost {
		return now, nil
	}
	p := &memberlist.Packet{Buf: append([]byte(nil), b...), From: net.UDPAddrFromAddrPort(t.addr)}
	if delay <= 0 {
		// Avoid a zero-duration timer, which can crash the race detector under synctest
		// (golang/go#78156, open as of Go 1.26).
		peer.deliver(p)
		return now, nil
	}
	time.AfterFunc(delay, func() { peer.deliver(p) })
	return now, nil
}

// deliver queues a packet, or drops it if the buffer is full.
func (t *Transport) deliver(p *memberlist.Packet) {
	if d := t.stall(); d > 0 {
		time.AfterFunc(d, func() { t.deliver(p) })
		return
	}
	p.Timestamp = time.Now()
	select {
	case <-t.running.Done():
	case t.packets <- p:
	default:
	}
}

// HandleTLS implements gossip.Transport. This network carries no TLS connections.
func (*Transport) HandleTLS(func(net.Conn)) {}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (t *Transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, a.Addr)
}

// DialTimeout implements memberlist.Transport. Connecting takes one RTT. Dialing an
// unreachable peer fails after the timeout, capped at 2 s.
func (t *Transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	if !t.wait(t.stall()) {
		return nil, net.ErrClosed
	}
	n := t.net
	n.mu.Lock()
	peer, delay := n.routeLocked(t.addr, to)
	if n.cutLocked(to, t.addr) { // the return path is cut
		peer = nil
	}
	n.mu.Unlock()
	const longest = 2 * time.Second
	if peer == nil {
		if !t.wait(min(timeout, longest)) {
			return nil, net.ErrClosed
		}
		return nil, fmt.Errorf("connect to %s: %w", to, os.ErrDeadlineExceeded)
	}
	if !t.wait(2 * delay) {
		return nil, net.ErrClosed
	}
	here, there := net.Pipe()
	mine := &stream{Conn: here, t: t, from: t.addr, to: to, delay: delay}
	theirs := &stream{Conn: there, t: peer, from: to, to: t.addr, delay: delay}
	n.mu.Lock()
	defer n.mu.Unlock()
	// Pipes are unbuffered, so without a deadline a write to a dead peer would block forever.
	err = errors.Join(here.SetDeadline(time.Now().Add(timeout)), there.SetDeadline(time.Now().Add(timeout)))
	if err != nil || peer.running.Err() != nil || t.running.Err() != nil {
		return nil, errors.Join(fmt.Errorf("connect to %s: refused", to), err)
	}
	select {
	case peer.conns <- theirs:
	default:
		return nil, fmt.Errorf("connect to %s: accept queue is full", to)
	}
	t.streams[mine], peer.streams[theirs] = struct{}{}, struct{}{}
	return mine, nil
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *Transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}

// Shutdown removes the transport from the network and closes its streams. It is idempotent.
func (t *Transport) Shutdown() error {
	n := t.net
	n.mu.Lock()
	defer n.mu.Unlock()
	t.stop()
	if n.transports[t.addr] == t {
		delete(n.transports, t.addr)
	}
	for c := range t.streams {
		_ = c.Conn.Close()
	}
	t.streams = nil
	return nil
}

// wait returns true after d, or false as soon as the transport is shut down.
func (t *Transport) wait(d time.Duration) bool {
	return d <= 0 || wakeup.Sleep(t.running, d)
}

// stream is one end of a connection. Each write is delayed by the one-way latency.
type stream struct {
	net.Conn
	t        *Transport
	from, to netip.AddrPort
	delay    time.Duration
}

// Write waits for the delay, then writes.
func (c *stream) Write(b []byte) (int, error) {
	if !c.t.wait(c.t.stall()) || !c.t.wait(c.delay) {
		return 0, net.ErrClosed
	}
	c.t.written.Add(int64(len(b)))
	return c.Conn.Write(b)
}

// Close closes this end.
func (c *stream) Close() error {
	c.t.net.mu.Lock()
	delete(c.t.streams, c)
	c.t.net.mu.Unlock()
	return c.Conn.Close()
}

// RemoteAddr is the address of the other end.
func (c *stream) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.to) }
