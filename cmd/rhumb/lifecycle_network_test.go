package main

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/daemon"
	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/gossiptest"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
	"github.com/rhumb-lb/rhumb/internal/testutil/memnet"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// machineDistance is the one-way delay of gossip between machines. Other connections are delayed only at their start.
const machineDistance = 40 * time.Millisecond

// virtualNetwork connects the machines of a lifecycle in memory. Each has one address and its own loopback interface.
type virtualNetwork struct {
	packets *gossiptest.Network

	mu         sync.Mutex
	current    netip.Addr // the machine on which a command is starting
	isolated   netip.Addr
	listeners  map[netip.AddrPort]*memnet.Listener
	transports map[netip.AddrPort]*linkingTransport
	conns      []virtualConn
}

// virtualConn is one end of a connection between two machines, or within one.
type virtualConn struct {
	net.Conn
	from, to netip.Addr
}

// newVirtualNetwork replaces the sockets of all commands and daemons until the test ends.
func newVirtualNetwork(t *testing.T) *virtualNetwork {
	n := &virtualNetwork{
		packets:    gossiptest.NewNetwork(1),
		listeners:  map[netip.AddrPort]*memnet.Listener{},
		transports: map[netip.AddrPort]*linkingTransport{},
	}
	n.packets.Delay(func(_, _ netip.AddrPort) time.Duration { return machineDistance })
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		return n.dialerOf(n.here())(ctx, network, address)
	}
	replaceDuring(t, &hostnet.Listen, n.listen)
	replaceDuring(t, &hostnet.ListenPacket, listenSilently)
	replaceDuring(t, &hostnet.Dialer, func(*net.Dialer) hostnet.DialFunc { return dial })
	replaceDuring[http.RoundTripper](t, &http.DefaultTransport, &http.Transport{DialContext: dial, DisableKeepAlives: true})
	replaceDuring(t, &daemon.AdaptOptions, n.adapt)
	return n
}

func replaceDuring[T any](t *testing.T, variable *T, value T) {
	original := *variable
	*variable = value
	t.Cleanup(func() { *variable = original })
}

func (n *virtualNetwork) enter(machine netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.current = machine
}

func (n *virtualNetwork) here() netip.Addr {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.current
}

// adapt changes only those options of a daemon that concern sockets.
func (n *virtualNetwork) adapt(options any) {
	switch o := options.(type) {
	case *agent.Options:
		machine := n.here()
		if !o.Standalone {
			machine = n.adaptGossip(&o.Gossip)
		}
		o.ListenStream = n.listen
		o.Dial = n.dialerOf(machine)
	case *node.Options:
		machine := n.adaptGossip(&o.Gossip)
		o.DNS = []string{netip.AddrPortFrom(machine, 53).String()} // rhumb join may have listed the real host's addresses
		o.Dial = n.dialerOf(machine)
	}
}

func (n *virtualNetwork) adaptGossip(o *gossip.Options) (machine netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	at := o.Advertise
	if n.transports[at] == nil { // a reload keeps the transport
		n.transports[at] = &linkingTransport{Transport: n.packets.Transport(at), network: n, at: at}
	}
	o.Transport = n.transports[at]
	o.Bind, o.Advertise = netip.AddrPort{}, netip.AddrPort{}
	return at.Addr()
}

func (n *virtualNetwork) listen(_ context.Context, _, address string) (net.Listener, error) {
	_, port, _ := net.SplitHostPort(address)
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return nil, err
	}
	bound, err := netip.ParseAddrPort(address)
	if err != nil {
		bound = netip.AddrPortFrom(netip.IPv4Unspecified(), uint16(number))
	}
	return n.listenAt(netip.AddrPortFrom(n.here(), bound.Port()), bound), nil
}

// listenAt returns a listener for a port of a machine that reports bound as its address.
func (n *virtualNetwork) listenAt(at, bound netip.AddrPort) net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[at] = memnet.Listen(net.TCPAddrFromAddrPort(bound))
	return virtualListener{n.listeners[at], n, at.Addr()}
}

// virtualListener records the ends that it accepts, which a daemon may leave open when it exits.
type virtualListener struct {
	net.Listener
	network *virtualNetwork
	machine netip.Addr
}

func (l virtualListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	from := netip.MustParseAddrPort(conn.RemoteAddr().String()).Addr()
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	l.network.conns = append(l.network.conns, virtualConn{conn, from, l.machine})
	return conn, nil
}

func (n *virtualNetwork) dialerOf(machine netip.Addr) hostnet.DialFunc {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		to, err := netip.ParseAddrPort(address)
		if err != nil {
			return nil, err
		}
		if to.Addr().IsLoopback() {
			to = netip.AddrPortFrom(machine, to.Port())
		}
		return n.dial(ctx, machine, to)
	}
}

func (n *virtualNetwork) dial(ctx context.Context, from netip.Addr, to netip.AddrPort) (net.Conn, error) {
	if from != to.Addr() {
		<-time.After(4 * machineDistance) // the handshakes of TCP and TLS
	}
	n.mu.Lock()
	listener := n.listeners[to]
	isCut := n.separates(from, to.Addr()) && to.Port() != invitationPort
	n.mu.Unlock()
	if isCut {
		select {
		case <-ctx.Done():
		case <-time.After(2 * time.Second):
		}
		return nil, os.ErrDeadlineExceeded
	}
	if listener == nil {
		return nil, memnet.ErrRefused
	}
	conn, err := listener.Dial(ctx, net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 50000)))
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conns = append(n.conns, virtualConn{conn, from, to.Addr()})
	return conn, nil
}

// separates requires n.mu.
func (n *virtualNetwork) separates(a, b netip.Addr) bool {
	return (a == n.isolated) != (b == n.isolated)
}

// isolate cuts one machine off from the others, or none if the address is zero. Invitations still pass, so that a machine
// can join and then start without reaching any member.
func (n *virtualNetwork) isolate(machine netip.Addr) {
	n.packets.Cut(func(from, to netip.AddrPort) bool { return (from.Addr() == machine) != (to.Addr() == machine) })
	n.mu.Lock()
	defer n.mu.Unlock()
	n.isolated = machine
	n.closeConns(func(c virtualConn) bool { return n.separates(c.from, c.to) })
}

// release closes a machine's sockets, as the end of its process would.
func (n *virtualNetwork) release(machine netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for at := range n.transports {
		if at.Addr() == machine {
			_ = n.listeners[at].Close()
			delete(n.transports, at)
		}
	}
	n.closeConns(func(c virtualConn) bool { return c.from == machine || c.to == machine })
}

// closeConns requires n.mu.
func (n *virtualNetwork) closeConns(matches func(virtualConn) bool) {
	for _, c := range n.conns {
		if matches(c) {
			_ = c.Close()
		}
	}
	n.conns = slices.DeleteFunc(n.conns, matches)
}

// linkingTransport is a gossip transport that also carries the links between agents and directors.
type linkingTransport struct {
	*gossiptest.Transport
	network *virtualNetwork
	at      netip.AddrPort
}

// HandleTLS passes incoming links to handle.
func (t *linkingTransport) HandleTLS(handle func(net.Conn)) {
	listener := t.network.listenAt(t.at, t.at)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go handle(conn)
		}
	}()
}

// DialTimeout opens a link. Membership uses DialAddressTimeout instead.
func (t *linkingTransport) DialTimeout(address string, _ time.Duration) (net.Conn, error) {
	return t.network.dialerOf(t.at.Addr())(context.Background(), "tcp", address)
}

// silentSocket is a UDP socket that receives nothing.
type silentSocket struct {
	net.Conn
	at netip.AddrPort
}

func listenSilently(_ context.Context, _, address string) (net.PacketConn, error) {
	at, err := netip.ParseAddrPort(address)
	conn, _ := net.Pipe()
	return silentSocket{conn, at}, err
}

func (s silentSocket) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(s.at) }

func (silentSocket) WriteTo(b []byte, _ net.Addr) (int, error) { return len(b), nil }

func (s silentSocket) ReadFrom(b []byte) (int, net.Addr, error) {
	if _, err := s.Read(b); os.IsTimeout(err) {
		return 0, nil, err
	}
	return 0, nil, net.ErrClosed
}
