package resolver

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// udpSize is the advertised EDNS buffer size, which avoids fragmentation (DNS
// flag day 2020). Larger responses use TCP.
const udpSize = 1232

// maxMismatches limits the non-matching packets read per query. A few may be
// late responses; more suggest spoofing.
const maxMismatches = 16

// exchange sends one query to one server. It retries over TCP if the response
// is truncated, and without EDNS if the server lacks support (RFC 6891, section
// 6.2.2).
func (r *Resolver) exchange(ctx context.Context, c *config, server, name string, t Type) (*dns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	network := "udp"
	if c.tcp {
		network = "tcp"
	}
	q := newQuery(name, t)
	reply, err := r.queryOnce(ctx, network, server, q)
	if err == nil && (reply.Rcode == dns.RcodeFormatError || reply.Rcode == dns.RcodeNotImplemented) {
		q = newQuery(name, t)
		q.Extra = nil
		reply, err = r.queryOnce(ctx, network, server, q)
	}
	if err == nil && reply.Truncated && network == "udp" {
		reply, err = r.queryOnce(ctx, "tcp", server, q)
	}
	switch {
	case err != nil:
		return nil, err
	case reply.Truncated:
		return nil, errors.New("response is truncated")
	}
	return reply, nil
}

// newQuery builds a query with a random ID. A spoofer must guess both the ID
// and the ephemeral source port.
func newQuery(name string, t Type) *dns.Msg {
	q := new(dns.Msg)
	q.SetQuestion(name, uint16(t))
	q.SetEdns0(udpSize, false)
	return q
}

// queryOnce sends q on a new connection. A connected socket accepts packets
// only from the server's address.
func (r *Resolver) queryOnce(ctx context.Context, network, server string, q *dns.Msg) (*dns.Msg, error) {
	conn, err := r.opts.Dial(ctx, network, server)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	// Interrupt blocked I/O when ctx is done.
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	reply, err := roundTrip(conn, network == "tcp", q)
	if err != nil && ctx.Err() != nil {
		return nil, fmt.Errorf("no response over %s: %w", network, context.Cause(ctx))
	}
	return reply, err
}

// roundTrip sends q and reads its response. Over UDP it skips packets that do
// not match, since anyone who guesses the port can send them.
func roundTrip(conn net.Conn, stream bool, q *dns.Msg) (*dns.Msg, error) {
	out, err := q.Pack()
	if err != nil {
		return nil, err
	}
	if stream {
		out = append(binary.BigEndian.AppendUint16(nil, uint16(len(out))), out...)
	}
	if _, err := conn.Write(out); err != nil {
		return nil, err
	}
	for range maxMismatches {
		packet, err := receive(conn, stream)
		if err != nil {
			return nil, err
		}
		reply := new(dns.Msg)
		if err := reply.Unpack(packet); err == nil && matchesQuery(reply, q) {
			return reply, nil
		}
		if stream {
			break
		}
	}
	return nil, errors.New("no response matched the ID and question of the query")
}

func receive(conn net.Conn, stream bool) ([]byte, error) {
	if !stream {
		packet := make([]byte, 2*udpSize) // some servers exceed the advertised size
		n, err := conn.Read(packet)
		return packet[:n], err
	}
	var size [2]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return nil, err
	}
	packet := make([]byte, binary.BigEndian.Uint16(size[:]))
	_, err := io.ReadFull(conn, packet)
	return packet, err
}

// matchesQuery reports whether reply has the ID and question of q (RFC 5452,
// section 9.1). A server that could not parse the query may omit the question.
func matchesQuery(reply, q *dns.Msg) bool {
	if reply.Id != q.Id || !reply.Response || reply.Opcode != dns.OpcodeQuery {
		return false
	}
	if len(reply.Question) == 0 {
		return reply.Rcode == dns.RcodeFormatError || reply.Rcode == dns.RcodeNotImplemented
	}
	got, want := reply.Question[0], q.Question[0]
	return len(reply.Question) == 1 && got.Qtype == want.Qtype && got.Qclass == want.Qclass && strings.EqualFold(got.Name, want.Name)
}
