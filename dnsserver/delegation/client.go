package delegation

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/miekg/dns"
)

const (
	// Timeout per attempt and number of attempts. Retrying keeps a lost packet from being reported
	// as a failure.
	queryTimeout = 2 * time.Second
	tries        = 3
	dnsPort      = 53
)

// dnsClient queries authoritative servers and the recursive resolver.
type dnsClient struct {
	dial     func(ctx context.Context, network, address string) (net.Conn, error)
	resolver netip.AddrPort
}

type question struct {
	name    string
	qtype   uint16
	recurse bool
	tcp     bool
}

// query queries one server with the DO bit set, retrying over TCP if the reply is truncated.
func (cl *dnsClient) query(ctx context.Context, server netip.AddrPort, q question) (reply *dns.Msg, err error) {
	for range tries {
		try, cancel := context.WithTimeout(ctx, queryTimeout)
		reply, err = cl.exchange(try, server, q)
		cancel()
		if err == nil || ctx.Err() != nil || q.tcp {
			break
		}
	}
	if err == nil && reply.Truncated && !q.tcp {
		q.tcp = true
		return cl.query(ctx, server, q)
	}
	return reply, err
}

func (cl *dnsClient) exchange(ctx context.Context, server netip.AddrPort, q question) (*dns.Msg, error) {
	network := "udp"
	if q.tcp {
		network = "tcp"
	}
	conn, err := cl.dial(ctx, network, server.String())
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var msg dns.Msg
	msg.SetQuestion(q.name, q.qtype)
	msg.RecursionDesired = q.recurse
	const payload = 1232
	msg.SetEdns0(payload, true)
	dnsConn := dns.Conn{Conn: conn, UDPSize: payload}
	if err := dnsConn.WriteMsg(&msg); err != nil {
		return nil, err
	}
	for {
		reply, err := dnsConn.ReadMsg()
		switch {
		case ctx.Err() != nil:
			return nil, fmt.Errorf("no answer in %v", queryTimeout)
		case err != nil:
			return nil, err
		case reply.Id == msg.Id && reply.Response:
			return reply, nil
		}
	}
}

// resolve looks up records through the recursive resolver.
func (cl *dnsClient) resolve(ctx context.Context, name string, qtype uint16) ([]dns.RR, error) {
	reply, err := cl.query(ctx, cl.resolver, question{name: name, qtype: qtype, recurse: true})
	switch {
	case err != nil:
		return nil, fmt.Errorf("resolver %s: %w", cl.resolver, err)
	case reply.Rcode != dns.RcodeSuccess && reply.Rcode != dns.RcodeNameError:
		return nil, fmt.Errorf("resolver %s returned %s for %s", cl.resolver, dns.RcodeToString[reply.Rcode], name)
	}
	return recordsOfType(reply.Answer, qtype), nil
}

// addresses finds a host's addresses.
func (cl *dnsClient) addresses(ctx context.Context, host string) (out []netip.Addr, err error) {
	for _, qtype := range []uint16{dns.TypeA, dns.TypeAAAA} {
		set, failed := cl.resolve(ctx, host, qtype)
		err = errors.Join(err, failed)
		out = append(out, addrsOf(set)...)
	}
	if len(out) > 0 {
		return out, nil
	}
	return nil, err
}

// parents returns the name servers of the closest ancestor of zone that has any.
func (cl *dnsClient) parents(ctx context.Context, zone string) (servers []string, err error) {
	for name := zone; name != "."; {
		if next, end := dns.NextLabel(name, 0); end {
			name = "."
		} else {
			name = name[next:]
		}
		set, err := cl.resolve(ctx, name, dns.TypeNS)
		if err != nil {
			return nil, err
		}
		for _, rr := range set {
			servers = append(servers, dns.CanonicalName(rr.(*dns.NS).Ns))
		}
		if len(servers) > 0 {
			return servers, nil
		}
	}
	return nil, fmt.Errorf("resolver %s found no name server for any parent of %s", cl.resolver, zone)
}

// recordsOfType returns the records of a type.
func recordsOfType(rrs []dns.RR, rtype uint16) []dns.RR {
	return slices.DeleteFunc(slices.Clone(rrs), func(rr dns.RR) bool { return rr.Header().Rrtype != rtype })
}

func addrsOf(rrs []dns.RR) (out []netip.Addr) {
	for _, rr := range rrs {
		switch rr := rr.(type) {
		case *dns.A:
			if addr, ok := netip.AddrFromSlice(rr.A.To4()); ok {
				out = append(out, addr)
			}
		case *dns.AAAA:
			if addr, ok := netip.AddrFromSlice(rr.AAAA); ok {
				out = append(out, addr)
			}
		}
	}
	return out
}
