// Package dnstest is a DNS client for tests and drills. It queries one server with a chosen
// transport and client subnet and exposes the whole reply. It does not retry or cache.
package dnstest

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/miekg/dns"
)

// Query is one question to one server.
type Query struct {
	// Server is the address to query.
	Server netip.AddrPort
	// TCP selects TCP instead of UDP.
	TCP bool
	// Name is the query name. The final dot is optional.
	Name string
	// Type is the record type's mnemonic: "A", "AAAA", "TXT". Empty is "A".
	Type string
	// Subnet is the client subnet to send. The zero value sends none.
	Subnet netip.Prefix
	// NSID asks for the server's identity.
	NSID bool
	// Recurse sets the RD (recursion desired) bit.
	Recurse bool
	// Payload is the UDP size to advertise. If 0, it is 1232 when Subnet or NSID is set, and
	// otherwise the query has no EDNS.
	Payload uint16
	// Dial connects to the server. Nil uses net.Dialer.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Reply is a decoded DNS response.
type Reply struct {
	// Rcode is the response code's mnemonic: "NOERROR", "NXDOMAIN".
	Rcode string
	// AA and TC are the header's authoritative answer and truncation flags.
	AA, TC bool
	// Addrs are the addresses of the A and AAAA records of the answer.
	Addrs []netip.Addr
	// TXT are the strings of the TXT records of the answer, in zone-file
	// form (a backslash is doubled).
	TXT []string
	// TTL is the lowest TTL in the answer section, or 0 if the section is empty.
	TTL time.Duration
	// Answer, Authority and Additional hold the records in zone-file syntax, excluding OPT.
	Answer, Authority, Additional []string
	// EDNS reports whether the reply has an OPT record.
	EDNS bool
	// HasSubnet reports whether the reply has a client-subnet option. Scope is that option's SCOPE
	// PREFIX-LENGTH.
	HasSubnet bool
	Scope     uint8
	// NSID is the server's identity, if it was given.
	NSID string
	// EDE are the extended error codes (RFC 8914).
	EDE []uint16
}

// Ask sends the query and waits for the reply until ctx ends.
func Ask(ctx context.Context, q Query) (Reply, error) {
	wire, err := q.pack()
	if err != nil {
		return Reply{}, err
	}
	dial := q.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	raw, err := exchange(ctx, dial, q.Server, q.TCP, wire)
	if err != nil {
		return Reply{}, fmt.Errorf("query %s for %s %s: %w", q.Server, q.Name, q.Type, err)
	}
	var msg dns.Msg
	if err := msg.Unpack(raw); err != nil {
		return Reply{}, fmt.Errorf("query %s for %s %s: malformed reply: %w", q.Server, q.Name, q.Type, err)
	}
	return decodeReply(&msg), nil
}

// pack encodes the query in wire format.
func (q Query) pack() ([]byte, error) {
	qtype, ok := dns.StringToType[cmp.Or(q.Type, "A")]
	if !ok {
		return nil, fmt.Errorf("unknown record type %q", q.Type)
	}
	var msg dns.Msg
	msg.SetQuestion(dns.Fqdn(q.Name), qtype)
	msg.RecursionDesired = q.Recurse
	payload := q.Payload
	if payload == 0 && (q.NSID || q.Subnet.IsValid()) {
		payload = 1232
	}
	if payload != 0 {
		msg.SetEdns0(payload, false)
	}
	opt := msg.IsEdns0()
	if q.NSID {
		opt.Option = append(opt.Option, &dns.EDNS0_NSID{Code: dns.EDNS0NSID})
	}
	if q.Subnet.IsValid() {
		family := uint16(1)
		if q.Subnet.Addr().Is6() {
			family = 2
		}
		opt.Option = append(opt.Option, &dns.EDNS0_SUBNET{
			Code: dns.EDNS0SUBNET, Family: family,
			SourceNetmask: uint8(q.Subnet.Bits()), Address: q.Subnet.Masked().Addr().AsSlice(),
		})
	}
	wire, err := msg.Pack()
	if err != nil {
		return nil, fmt.Errorf("pack query for %s: %w", q.Name, err)
	}
	return wire, nil
}

func decodeReply(msg *dns.Msg) Reply {
	r := Reply{Rcode: dns.RcodeToString[msg.Rcode], AA: msg.Authoritative, TC: msg.Truncated}
	if msg.Rcode == dns.RcodeBadVers {
		r.Rcode = "BADVERS" // code 16 is also TSIG's BADSIG, which the library would print
	}
	for i, rr := range msg.Answer {
		r.Answer = append(r.Answer, rr.String())
		if ttl := time.Duration(rr.Header().Ttl) * time.Second; i == 0 || ttl < r.TTL {
			r.TTL = ttl
		}
		switch rr := rr.(type) {
		case *dns.A:
			addr, _ := netip.AddrFromSlice(rr.A)
			r.Addrs = append(r.Addrs, addr.Unmap())
		case *dns.AAAA:
			addr, _ := netip.AddrFromSlice(rr.AAAA)
			r.Addrs = append(r.Addrs, addr)
		case *dns.TXT:
			r.TXT = append(r.TXT, rr.Txt...)
		}
	}
	for _, rr := range msg.Ns {
		r.Authority = append(r.Authority, rr.String())
	}
	for _, rr := range msg.Extra {
		if rr.Header().Rrtype != dns.TypeOPT {
			r.Additional = append(r.Additional, rr.String())
		}
	}
	if opt := msg.IsEdns0(); opt != nil {
		r.EDNS = true
		r.decodeOptions(opt)
	}
	return r
}

func (r *Reply) decodeOptions(opt *dns.OPT) {
	for _, option := range opt.Option {
		switch option := option.(type) {
		case *dns.EDNS0_SUBNET:
			r.HasSubnet, r.Scope = true, option.SourceScope
		case *dns.EDNS0_NSID:
			id, _ := hex.DecodeString(option.Nsid)
			r.NSID = string(id)
		case *dns.EDNS0_EDE:
			r.EDE = append(r.EDE, option.InfoCode)
		}
	}
}

// Exchange sends wire as one message and returns the server's next message without validating it.
// It gives up when ctx is canceled.
func Exchange(ctx context.Context, server netip.AddrPort, tcp bool, wire []byte) ([]byte, error) {
	return exchange(ctx, new(net.Dialer).DialContext, server, tcp, wire)
}

type dialer func(ctx context.Context, network, address string) (net.Conn, error)

func exchange(ctx context.Context, dial dialer, server netip.AddrPort, tcp bool, wire []byte) ([]byte, error) {
	network := "udp"
	if tcp {
		network = "tcp"
	}
	conn, err := dial(ctx, network, server.String())
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", server, err)
	}
	defer func() { _ = conn.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	if tcp {
		wire = append(binary.BigEndian.AppendUint16(nil, uint16(len(wire))), wire...)
	}
	if _, err := conn.Write(wire); err != nil {
		return nil, fmt.Errorf("send to %s: %w", server, err)
	}
	if tcp {
		return ReadFrame(conn)
	}
	reply := make([]byte, dns.MaxMsgSize)
	n, err := conn.Read(reply)
	if err != nil {
		return nil, fmt.Errorf("receive from %s: %w", server, err)
	}
	return reply[:n], nil
}

// ReadFrame reads one length-prefixed message from a TCP connection.
func ReadFrame(r io.Reader) ([]byte, error) {
	var size [2]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, fmt.Errorf("read message length: %w", err)
	}
	message := make([]byte, binary.BigEndian.Uint16(size[:]))
	if _, err := io.ReadFull(r, message); err != nil {
		return nil, fmt.Errorf("read message: %w", err)
	}
	return message, nil
}
