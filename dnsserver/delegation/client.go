package delegation

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/miekg/dns"
)

const (
	// patience is how long one question may take, and tries how often it is asked: a packet
	// that is lost is no finding, one of three is.
	patience = 2 * time.Second
	tries    = 3
	dnsPort  = 53
)

// asker asks name servers.
type asker struct {
	dial     func(ctx context.Context, network, address string) (net.Conn, error)
	resolver netip.AddrPort
}

// question is what is asked.
type question struct {
	name    string
	qtype   uint16
	recurse bool
	tcp     bool
}

// ask asks one server, again over TCP if the reply was cut. All questions are asked with the DO bit.
func (a *asker) ask(ctx context.Context, server netip.AddrPort, q question) (reply *dns.Msg, err error) {
	for range tries {
		try, cancel := context.WithTimeout(ctx, patience)
		reply, err = a.once(try, server, q)
		cancel()
		if err == nil || ctx.Err() != nil || q.tcp {
			break
		}
	}
	if err == nil && reply.Truncated && !q.tcp {
		q.tcp = true
		return a.ask(ctx, server, q)
	}
	return reply, err
}

func (a *asker) once(ctx context.Context, server netip.AddrPort, q question) (*dns.Msg, error) {
	network := "udp"
	if q.tcp {
		network = "tcp"
	}
	conn, err := a.dial(ctx, network, server.String())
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
	both := dns.Conn{Conn: conn, UDPSize: payload}
	if err := both.WriteMsg(&msg); err != nil {
		return nil, err
	}
	for {
		reply, err := both.ReadMsg()
		switch {
		case ctx.Err() != nil:
			return nil, fmt.Errorf("no answer in %v", patience)
		case err != nil:
			return nil, err
		case reply.Id == msg.Id && reply.Response:
			return reply, nil
		}
	}
}

// find asks the resolver.
func (a *asker) find(ctx context.Context, name string, qtype uint16) ([]dns.RR, error) {
	reply, err := a.ask(ctx, a.resolver, question{name: name, qtype: qtype, recurse: true})
	switch {
	case err != nil:
		return nil, fmt.Errorf("resolver %s: %w", a.resolver, err)
	case reply.Rcode != dns.RcodeSuccess && reply.Rcode != dns.RcodeNameError:
		return nil, fmt.Errorf("resolver %s returned %s for %s", a.resolver, dns.RcodeToString[reply.Rcode], name)
	}
	return pick(reply.Answer, qtype), nil
}

// addresses finds a host's addresses.
func (a *asker) addresses(ctx context.Context, host string) (out []netip.Addr, err error) {
	for _, qtype := range []uint16{dns.TypeA, dns.TypeAAAA} {
		set, failed := a.find(ctx, host, qtype)
		err = errors.Join(err, failed)
		out = append(out, addrsOf(set)...)
	}
	if len(out) > 0 {
		return out, nil
	}
	return nil, err
}

// parents finds the names of the name servers of the zone above: the nearest name that has some.
func (a *asker) parents(ctx context.Context, zone string) (name string, servers []string, err error) {
	for name = zone; name != "."; {
		if next, end := dns.NextLabel(name, 0); end {
			name = "."
		} else {
			name = name[next:]
		}
		set, err := a.find(ctx, name, dns.TypeNS)
		if err != nil {
			return "", nil, err
		}
		for _, rr := range set {
			servers = append(servers, dns.CanonicalName(rr.(*dns.NS).Ns))
		}
		if len(servers) > 0 {
			return name, servers, nil
		}
	}
	return "", nil, fmt.Errorf("resolver %s found no name server for any parent of %s", a.resolver, zone)
}

// pick returns the records of a type.
func pick(rrs []dns.RR, rtype uint16) (out []dns.RR) {
	for _, rr := range rrs {
		if rr.Header().Rrtype == rtype {
			out = append(out, rr)
		}
	}
	return out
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
