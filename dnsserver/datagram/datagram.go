// Package datagram reads and sends UDP messages, in batches where the operating system supports it.
// Replies are sent from the query's destination address and are never fragmented.
package datagram

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

const (
	// queryBufferSize fits the longest query with padding. Longer messages are truncated.
	queryBufferSize = 1024
	// replyBufferSize fits the recommended maximum reply of 1232 octets (RFC 9715). Callers supply their
	// own buffer for longer replies.
	replyBufferSize = 1280
	// receiveBuffer is the requested size of the socket's receive buffer (SO_RCVBUF) in bytes. The
	// kernel caps the request at net.core.rmem_max, then doubles it for its own bookkeeping. The full
	// buffer holds about 5,000 queries, which one core answers in 50 ms.
	receiveBuffer = 2 << 20
)

// Message is a message that was read, and its reply.
type Message struct {
	Data []byte
	// From is the sender, or the zero value if it is not an IP address.
	From netip.AddrPort
	// Waited is the time spent in the kernel's queue. It is measured only during a backlog and is
	// otherwise 0.
	Waited time.Duration
	// Buffer is scratch space for the reply. Reply is the data to send, which may alias Buffer; nil
	// sends nothing.
	Buffer, Reply []byte
}

// Batch reads and sends messages on a socket. It is not safe for concurrent use.
type Batch interface {
	// Read blocks until at least one message arrives. The messages are valid until the next Read.
	Read() ([]Message, error)
	// Send sends the replies to the messages from Read and returns the number of failures.
	Send(messages []Message) (unsent int)
	// Later returns a function that replies to the message at the given index. The function remains
	// valid after the next Read.
	Later(message int) func(reply []byte) error
}

// Socket is a UDP socket. Closing it unblocks its batches.
type Socket struct {
	net.PacketConn
	udp      *net.UDPConn // nil for a simulated socket
	is6      bool
	wildcard bool // bound to all addresses
}

// Of wraps an existing packet connection bound to address.
func Of(conn net.PacketConn, address netip.Addr) *Socket {
	s := &Socket{PacketConn: conn, is6: address.Is6(), wildcard: address.IsUnspecified()}
	if s.udp, _ = conn.(*net.UDPConn); s.udp == nil {
		return s
	}
	// These socket options are best effort.
	_ = s.udp.SetReadBuffer(receiveBuffer)
	neverFragment(s.udp, s.is6)
	if s.wildcard && s.is6 {
		_ = ipv6.NewPacketConn(s.udp).SetControlMessage(ipv6.FlagDst|ipv6.FlagInterface, true)
	} else if s.wildcard {
		_ = ipv4.NewPacketConn(s.udp).SetControlMessage(ipv4.FlagDst|ipv4.FlagInterface, true)
	}
	return s
}

// Port returns the local port.
func (s *Socket) Port() uint16 { return AddrPort(s.LocalAddr()).Port() }

// Listen opens one socket per reader if the kernel can balance between them (SO_REUSEPORT), and
// otherwise a single socket. It fails if the address is in use, even by a socket that allows
// sharing.
func Listen(ctx context.Context, address netip.AddrPort, readers int) ([]*Socket, error) {
	network := "udp4"
	if address.Addr().Is6() {
		network = "udp6"
	}
	// Bind the first socket without SO_REUSEPORT to detect other users of the address.
	var config net.ListenConfig
	first, err := config.ListenPacket(ctx, network, address.String())
	if err != nil {
		return nil, fmt.Errorf("open a UDP socket: %w", err)
	}
	all := []*Socket{Of(first, address.Addr())}
	if readers == 1 || !canShare {
		return all, nil
	}
	raw, failed := all[0].udp.SyscallConn()
	if failed == nil {
		failed = share(raw)
	}
	config.Control = func(_, _ string, raw syscall.RawConn) error { return share(raw) }
	for failed == nil && len(all) < readers {
		var next net.PacketConn
		if next, failed = config.ListenPacket(ctx, network, first.LocalAddr().String()); failed == nil {
			all = append(all, Of(next, address.Addr()))
		}
	}
	if failed != nil {
		for _, s := range all {
			_ = s.Close()
		}
		return nil, fmt.Errorf("open more UDP sockets at %s: %w", first.LocalAddr(), failed)
	}
	return all, nil
}

// share lets other sockets of the same user bind the same address.
func share(raw syscall.RawConn) error {
	var failed error
	err := raw.Control(func(fd uintptr) { failed = reusePort(int(fd)) })
	return errors.Join(err, os.NewSyscallError("setsockopt", failed))
}

// neverFragment makes Linux use the interface MTU and ignore the path MTU. Otherwise a forged ICMP
// "fragmentation needed" could force fragmentation and enable fragment spoofing. Other systems rely
// on the 1232-octet reply limit.
func neverFragment(conn *net.UDPConn, is6 bool) {
	// These values come from Linux's in.h and in6.h. They are defined here because package syscall
	// lacks the last two.
	const (
		ipMTUDiscover   = 10
		ipv6MTUDiscover = 23
		pmtudiscOmit    = 5
	)
	raw, err := conn.SyscallConn()
	if err != nil || runtime.GOOS != "linux" {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		if is6 {
			_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IPV6, ipv6MTUDiscover, pmtudiscOmit)
			return
		}
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IP, ipMTUDiscover, pmtudiscOmit)
	})
}
