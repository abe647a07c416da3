package datagram

import (
	"net"
	"net/netip"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// single is the portable Batch, which handles one message at a time.
type single struct {
	socket  *Socket
	message [1]Message
	data    [queryBufferSize]byte
	buffer  [replyBufferSize]byte
	control [128]byte
	raw     net.Addr // sender, for simulated sockets
	source  []byte   // control message that sets the reply's source address
}

// Read implements Batch.
func (b *single) Read() ([]Message, error) {
	var n, size int
	var from netip.AddrPort
	var err error
	switch s := b.socket; {
	case s.udp == nil:
		n, b.raw, err = s.ReadFrom(b.data[:])
		from = AddrPort(b.raw)
	case s.wildcard:
		n, size, _, from, err = s.udp.ReadMsgUDPAddrPort(b.data[:], b.control[:])
		b.source = replyFrom(b.control[:size], s.is6)
	default:
		n, from, err = s.udp.ReadFromUDPAddrPort(b.data[:])
	}
	if err != nil {
		return nil, err
	}
	b.message[0] = Message{Data: b.data[:n], From: from, Buffer: b.buffer[:]}
	return b.message[:], nil
}

// Send implements Batch.
func (b *single) Send(messages []Message) (unsent int) {
	var err error
	switch m := &messages[0]; {
	case m.Reply == nil:
	case b.socket.udp == nil:
		_, err = b.socket.WriteTo(m.Reply, b.raw)
	case b.source != nil:
		_, _, err = b.socket.udp.WriteMsgUDPAddrPort(m.Reply, b.source, m.From)
	default:
		_, err = b.socket.udp.WriteToUDPAddrPort(m.Reply, m.From)
	}
	if err != nil {
		return 1
	}
	return 0
}

// Later implements Batch.
func (b *single) Later(int) func(reply []byte) error {
	socket, raw, source, to := b.socket, b.raw, b.source, b.message[0].From
	return func(reply []byte) error {
		if socket.udp == nil {
			_, err := socket.WriteTo(reply, raw)
			return err
		}
		_, _, err := socket.udp.WriteMsgUDPAddrPort(reply, source, to)
		return err
	}
}

// replyFrom returns a control message that sets the reply's source address to the destination
// address in the query's control message.
func replyFrom(control []byte, is6 bool) []byte {
	if is6 {
		var cm ipv6.ControlMessage
		if cm.Parse(control) != nil || cm.Dst == nil {
			return nil
		}
		reply := ipv6.ControlMessage{Src: cm.Dst}
		if cm.Dst.IsLinkLocalUnicast() { // link-local addresses are scoped to an interface
			reply.IfIndex = cm.IfIndex
		}
		return reply.Marshal()
	}
	var cm ipv4.ControlMessage
	if cm.Parse(control) != nil || cm.Dst == nil {
		return nil
	}
	reply := ipv4.ControlMessage{Src: cm.Dst}
	return reply.Marshal()
}

// AddrPort converts a net.Addr. It returns the zero value if addr is not an IP address and port.
func AddrPort(addr net.Addr) netip.AddrPort {
	switch a := addr.(type) {
	case *net.UDPAddr:
		return a.AddrPort()
	case *net.TCPAddr:
		return a.AddrPort()
	case nil:
		return netip.AddrPort{}
	}
	parsed, _ := netip.ParseAddrPort(addr.String()) // zero after an error
	return parsed
}
