// Package sockets implements a memberlist transport on one TCP and UDP port. Unlike
// memberlist's own, it binds without starting goroutines, so the port and bind errors are
// known early. It also sets stream deadlines, counts bytes, closes all streams on shutdown and
// can simulate network faults.
package sockets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/hairpin"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// dialTimeout allows twice the longest inter-region RTT plus one SYN
	// retransmission (1 s). memberlist's own 5 s timeout is meant for a whole
	// exchange, and would let an unresponsive address stall a rejoin.
	dialTimeout = 2 * time.Second
	// bindTries is the number of attempts to find a port that is free for both TCP and UDP.
	bindTries = 10
	// receiveBuffer is the requested UDP buffer size. It holds 2 s of statuses from 200 members
	// while the process is paused.
	receiveBuffer = 1 << 20
)

// Impairment describes simulated network faults for demos and drills.
type Impairment struct {
	Delay time.Duration // one-way latency added to outgoing traffic
	Loss  core.Permille // share of outgoing packets dropped
	Cut   bool          // silently drop all traffic in both directions
}

// Options configures the transport.
type Options struct {
	// Bind is the TCP and UDP listen address. Port 0 picks a free port.
	Bind netip.AddrPort
	// Advertise is the address that peers connect to. It defaults to the bound address, and port 0
	// means the bound port.
	Advertise netip.AddrPort
	// Impair, if set, returns the faults to simulate for a peer. It must not block.
	Impair func(peer netip.Addr) Impairment
	// Allowed restricts incoming traffic to these networks. Empty allows all.
	Allowed []netip.Prefix
	// Secure, if set, takes ownership of connections that start with a TLS handshake. memberlist's
	// own connections never start with one.
	Secure func(net.Conn)
	// Count records traffic. direction is "sent", "received" or "refused" (outside Allowed), and
	// way is "packet" or "stream".
	Count func(direction, way string, bytes int)
}

// Sockets is a memberlist transport. Create it with [Bind], then call [Sockets.Start].
type Sockets struct {
	tcp       *net.TCPListener
	udp       *net.UDPConn
	bound     netip.AddrPort
	advertise netip.AddrPort
	opts      Options

	nat hairpin.NAT
	// localPorts holds the ports of the public address whose last connection stayed on this machine. Packets follow it.
	localPorts sync.Map

	packets chan *memberlist.Packet
	streams chan net.Conn
	running context.Context    //nolint:containedctx // memberlist's Transport passes no context to dials
	stop    context.CancelFunc // ends running; called with mu held
	wg      sync.WaitGroup

	mu    sync.Mutex
	conns map[*stream]struct{}
}

var _ memberlist.NodeAwareTransport = (*Sockets)(nil)

// Bind opens the sockets without starting any goroutines.
func Bind(o Options) (*Sockets, error) {
	s := &Sockets{
		opts:    o,
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), conns: map[*stream]struct{}{},
	}
	s.running, s.stop = context.WithCancel(context.Background())
	var err error
	for range bindTries {
		if err = s.listen(o.Bind); err == nil || o.Bind.Port() != 0 {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	_ = s.udp.SetReadBuffer(receiveBuffer) // the kernel may give less, which is fine
	s.advertise = s.bound
	if a := o.Advertise; a.Addr().IsValid() {
		s.advertise = netip.AddrPortFrom(a.Addr(), cmp.Or(a.Port(), s.bound.Port()))
	}
	s.nat = hairpin.Detect(s.bound, s.advertise)
	return s, nil
}

// listen opens one port for TCP and UDP.
func (s *Sockets) listen(at netip.AddrPort) error {
	family := "4"
	if at.Addr().Is6() && !at.Addr().Is4In6() {
		family = "6"
	}
	tcp, err := net.ListenTCP("tcp"+family, net.TCPAddrFromAddrPort(at))
	if err != nil {
		return fmt.Errorf("listen for gossip on %s (TCP): %w", at, err)
	}
	port := tcp.Addr().(*net.TCPAddr).AddrPort().Port()
	bound := netip.AddrPortFrom(at.Addr().Unmap(), port)
	udp, err := net.ListenUDP("udp"+family, net.UDPAddrFromAddrPort(bound))
	if err != nil {
		return errors.Join(fmt.Errorf("listen for gossip on %s (UDP): %w", bound, err), tcp.Close())
	}
	s.tcp, s.udp, s.bound = tcp, udp, bound
	return nil
}

// Start begins receiving packets and accepting connections.
func (s *Sockets) Start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isShutDown() { // Shutdown may already be waiting on wg
		return
	}
	s.wg.Go(s.receive)
	s.wg.Go(s.accept)
}

// impairment returns the simulated faults for a peer.
func (s *Sockets) impairment(peer netip.Addr) Impairment {
	if s.opts.Impair == nil {
		return Impairment{}
	}
	return s.opts.Impair(peer.Unmap())
}

// isAllowed reports whether a peer is in an allowed network. Behind NAT, this machine counts as its public address too.
func (s *Sockets) isAllowed(peer netip.Addr) bool {
	allows := func(addr netip.Addr) bool {
		return slices.ContainsFunc(s.opts.Allowed, func(p netip.Prefix) bool { return p.Contains(addr) })
	}
	isAllowedSelf := peer.Unmap() == s.nat.Local && allows(s.nat.Public)
	return len(s.opts.Allowed) == 0 || allows(peer.Unmap()) || isAllowedSelf
}

func (s *Sockets) receive() {
	buf := make([]byte, 64<<10) // maximum UDP packet size
	for {
		size, from, err := s.udp.ReadFromUDPAddrPort(buf)
		at := time.Now()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			continue // error from an earlier send, such as ECONNREFUSED
		}
		if size == 0 || s.impairment(from.Addr()).Cut {
			continue
		}
		if !s.isAllowed(from.Addr()) {
			s.opts.Count("refused", "packet", size)
			continue
		}
		s.opts.Count("received", "packet", size)
		p := &memberlist.Packet{Buf: append([]byte(nil), buf[:size]...), From: net.UDPAddrFromAddrPort(from), Timestamp: at}
		select {
		case s.packets <- p:
		case <-s.running.Done():
			return
		}
	}
}

func (s *Sockets) accept() {
	const pause = 50 * time.Millisecond // backoff when out of file descriptors
	for {
		c, err := s.tcp.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			wakeup.Sleep(s.running, pause)
			continue
		}
		peer, _ := netip.ParseAddrPort(c.RemoteAddr().String())
		allowed := s.isAllowed(peer.Addr())
		if !allowed {
			s.opts.Count("refused", "stream", 0)
		}
		if !allowed || s.impairment(peer.Addr()).Cut {
			_ = c.Close()
			continue
		}
		wrapped, ok := s.track(c, peer.Addr())
		if !ok {
			return
		}
		s.wg.Go(func() { s.demux(wrapped) })
	}
}

// track registers c to be closed by Shutdown. After Shutdown it closes c and returns false.
func (s *Sockets) track(c net.Conn, peer netip.Addr) (*stream, bool) {
	x := &stream{Conn: c, s: s, peer: peer}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isShutDown() {
		_ = c.Close()
		return nil, false
	}
	s.conns[x] = struct{}{}
	return x, true
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (s *Sockets) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return s.advertise.Addr().AsSlice(), int(s.advertise.Port()), nil
}

// WriteTo implements memberlist.Transport.
func (s *Sockets) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return time.Time{}, fmt.Errorf("send a packet: %w", err)
	}
	link := s.impairment(to.Addr())
	if link.Cut || link.Loss > 0 && core.Permille(rand.IntN(int(core.Whole))) < link.Loss {
		return time.Now(), nil
	}
	s.opts.Count("sent", "packet", len(b))
	to = s.packetAddress(to)
	if link.Delay > 0 {
		later := append([]byte(nil), b...)
		time.AfterFunc(link.Delay, func() { _, _ = s.udp.WriteToUDPAddrPort(later, to) })
		return time.Now(), nil
	}
	_, err = s.udp.WriteToUDPAddrPort(b, to)
	return time.Now(), err
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (s *Sockets) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return s.WriteTo(b, a.Addr)
}

// PacketCh implements memberlist.Transport.
func (s *Sockets) PacketCh() <-chan *memberlist.Packet { return s.packets }

// StreamCh implements memberlist.Transport.
func (s *Sockets) StreamCh() <-chan net.Conn { return s.streams }

// DialTimeout implements memberlist.Transport. Connecting takes at most 2 s. The timeout then
// applies to all reads and writes, because memberlist omits some deadlines.
func (s *Sockets) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	ctx, cancel := context.WithTimeout(s.running, min(timeout, dialTimeout))
	defer cancel()
	if s.isShutDown() {
		return nil, net.ErrClosed
	}
	link := s.impairment(to.Addr())
	if link.Cut {
		<-ctx.Done()
		return nil, fmt.Errorf("connect to %s: %w", to, ctx.Err())
	}
	if !wakeup.Sleep(ctx, 2*link.Delay) { // a round trip
		return nil, fmt.Errorf("connect to %s: %w", to, ctx.Err())
	}
	c, err := s.dial(ctx, to)
	if err != nil {
		return nil, err
	}
	x, ok := s.track(c, to.Addr())
	if !ok {
		return nil, net.ErrClosed
	}
	if err := x.SetDeadline(time.Now().Add(timeout)); err != nil {
		return nil, errors.Join(err, x.Close())
	}
	return x, nil
}

// dial connects to a member, and notes whether it is on this machine.
func (s *Sockets) dial(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	c, isLocal, err := s.nat.Dial(ctx, new(net.Dialer).DialContext, to)
	if isLocal {
		s.localPorts.Store(to.Port(), true)
	} else if err == nil && s.nat.Hides(to.Addr()) {
		s.localPorts.Delete(to.Port())
	}
	return c, err
}

// packetAddress returns where to send a member's packets. memberlist connects when a ping gets no reply, so it is soon right.
func (s *Sockets) packetAddress(to netip.AddrPort) netip.AddrPort {
	if !s.nat.Hides(to.Addr()) {
		return to
	}
	if _, isLocal := s.localPorts.Load(to.Port()); isLocal {
		return netip.AddrPortFrom(s.nat.Local, to.Port())
	}
	return to
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (s *Sockets) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return s.DialTimeout(a.Addr, timeout)
}

// Shutdown immediately closes the sockets and all streams. It is idempotent, and the port is free when any call returns.
func (s *Sockets) Shutdown() error {
	s.mu.Lock()
	if s.isShutDown() {
		s.mu.Unlock()
		return nil
	}
	s.stop()
	conns := s.conns
	s.conns = nil
	err := errors.Join(s.tcp.Close(), s.udp.Close())
	s.mu.Unlock()
	for c := range conns {
		_ = c.Conn.Close()
	}
	s.wg.Wait()
	return err
}

func (s *Sockets) isShutDown() bool { return s.running.Err() != nil }
