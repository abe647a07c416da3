package resolver

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/miekg/dns"
)

// maxAliases limits the length of a CNAME chain, as recursive resolvers do.
const maxAliases = 16

// parseReply extracts the answer from a reply. exists reports whether the name
// exists. Server failures, refusals and referrals are errors.
func parseReply(reply *dns.Msg, t Type) (a Answer, exists bool, err error) {
	if reply.Rcode != dns.RcodeSuccess && reply.Rcode != dns.RcodeNameError {
		return a, false, fmt.Errorf("response code %s", dns.RcodeToString[reply.Rcode])
	}
	name, ttl, aliases, err := followCNAMEs(reply)
	if err != nil {
		return a, false, err
	}
	found := false
	for _, rr := range reply.Answer {
		if h := rr.Header(); equalNames(h.Name, name) && h.Rrtype == uint16(t) && h.Class == dns.ClassINET {
			found, ttl = true, min(ttl, lifetime(h.Ttl))
			a.addRecord(rr)
		}
	}
	a.TTL = ttl
	if found {
		a.addTargetAddrs(reply.Extra)
		return a, true, nil
	}
	negative, ok := negativeTTL(reply.Ns)
	if !ok && !reply.RecursionAvailable && (aliases > 0 || !reply.Authoritative) {
		return a, false, errors.New("got a referral; use a recursive name server")
	}
	a.TTL = min(ttl, negative)
	// A dangling CNAME yields NXDOMAIN although the queried name exists (RFC
	// 6604).
	return a, reply.Rcode == dns.RcodeSuccess || aliases > 0, nil
}

// forever exceeds any valid TTL, which has 31 bits (RFC 2181, section 8).
const forever = time.Duration(1<<31) * time.Second

// lifetime converts a record's TTL to a duration. A TTL with the top bit set
// counts as zero (RFC 2181, section 8).
func lifetime(seconds uint32) time.Duration {
	if seconds > 1<<31-1 {
		return 0
	}
	return time.Duration(seconds) * time.Second
}

// followCNAMEs returns the name at the end of the reply's CNAME chain.
func followCNAMEs(reply *dns.Msg) (name string, ttl time.Duration, aliases int, err error) {
	name, ttl = reply.Question[0].Name, forever
	for {
		var alias *dns.CNAME
		for _, rr := range reply.Answer {
			if c, ok := rr.(*dns.CNAME); ok && equalNames(c.Hdr.Name, name) {
				alias = c
				break
			}
		}
		if alias == nil {
			return name, ttl, aliases, nil
		}
		if aliases++; aliases > maxAliases {
			return name, ttl, aliases, fmt.Errorf("CNAME chain loops or is longer than %d records", maxAliases)
		}
		name, ttl = alias.Target, min(ttl, lifetime(alias.Hdr.Ttl))
	}
}

// addRecord adds an A, AAAA or SRV record. The SRV target "." means that the
// service is unavailable, and is skipped.
func (a *Answer) addRecord(rr dns.RR) {
	switch x := rr.(type) {
	case *dns.A:
		if addr, ok := netip.AddrFromSlice(x.A); ok {
			a.Addrs = append(a.Addrs, addr.Unmap())
		}
	case *dns.AAAA:
		if addr, ok := netip.AddrFromSlice(x.AAAA); ok {
			a.Addrs = append(a.Addrs, addr.Unmap())
		}
	case *dns.SRV:
		if x.Target != "." {
			a.Targets = append(a.Targets, Target{Name: x.Target, Port: x.Port, Priority: x.Priority, Weight: x.Weight})
		}
	}
}

// addTargetAddrs attaches addresses from the additional section to the SRV
// targets, and lowers the answer's TTL to theirs.
func (a *Answer) addTargetAddrs(extra []dns.RR) {
	if len(a.Targets) == 0 {
		return
	}
	of := map[string][]netip.Addr{}
	for _, rr := range extra {
		one := Answer{}
		if one.addRecord(rr); len(one.Addrs) > 0 {
			name := dns.CanonicalName(rr.Header().Name)
			of[name] = append(of[name], one.Addrs...)
			a.TTL = min(a.TTL, lifetime(rr.Header().Ttl))
		}
	}
	for i := range a.Targets {
		a.Targets[i].Addrs = of[dns.CanonicalName(a.Targets[i].Name)]
	}
}

// negativeTTL returns the TTL of a negative answer: the smaller of the SOA
// record's TTL and MINIMUM field (RFC 2308, section 5). It returns false
// without an SOA record.
func negativeTTL(ns []dns.RR) (time.Duration, bool) {
	for _, rr := range ns {
		if soa, ok := rr.(*dns.SOA); ok {
			return min(lifetime(soa.Hdr.Ttl), lifetime(soa.Minttl)), true
		}
	}
	return 0, false
}

func equalNames(a, b string) bool { return dns.CanonicalName(a) == dns.CanonicalName(b) }
