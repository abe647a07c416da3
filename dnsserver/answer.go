package dnsserver

import (
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/dnsserver/template"
)

// Answerer supplies the client-specific answers of a zone. The server calls it for every query that
// the zone's static records do not answer. It must be safe for concurrent use and return within
// microseconds, without I/O.
//
// A health failure must never make a name disappear: for a configured name, an Answerer returns
// Found with its last good Answer. Only NotFound results in NXDOMAIN.
type Answerer interface {
	// Lookup returns the answer for a client. name is the query name: absolute, lower case and
	// inside the zone.
	//
	// scope is the prefix length for which the answer is valid (RFC 7871 SCOPE PREFIX-LENGTH, in
	// the client's address family). Every address in that prefix must get the same answer, and
	// scopes must be equal or disjoint. It is used only with Found and is clamped to the address
	// length.
	Lookup(name string, client Client) (answer *Answer, scope uint8, result Result)

	// Generation changes whenever any answer may have changed. Callers that cache answers compare
	// it before reusing one.
	Generation() uint64

	// Prefetch announces lookups for the given clients. It must not affect any answer or retain the slice. Looking up a
	// client costs mostly cache misses, and a processor can wait for those of a whole batch at once.
	Prefetch(clients []netip.Addr)

	// ReplyDelay returns how long to hold back each reply, which is normally zero. Resolvers prefer the fastest name
	// server, so a delay sends them to the zone's other servers without failing those that have no alternative.
	ReplyDelay() time.Duration
}

// Client identifies the network that an answer is intended for.
type Client struct {
	// Prefix is the query's client subnet, unmodified, or else the packet's source address as a /32
	// or /128.
	Prefix netip.Prefix
	// Sender is set if Prefix is the source address, which may be a resolver serving any number of
	// clients.
	Sender bool
	// Lane is the number of the UDP worker that is handling the query, or 0 on other transports. An
	// Answerer can use it to pick one of several counter shards, so that cores do not contend for one
	// counter. Concurrent calls may have the same Lane.
	Lane int
	// Source is the packet's source address, even if the query has a client subnet.
	Source netip.Addr
}

// Result is the status of a lookup. The zero value is invalid and produces SERVFAIL, so an unset
// result never denies that a name exists.
type Result uint8

// The results of a lookup.
const (
	// Found: the name exists and its Answer is not nil. A type that the
	// Answer has no data for is answered NODATA.
	Found Result = iota + 1
	// NotFound: the name is not configured. The reply is NXDOMAIN unless static records exist at or
	// below the name.
	NotFound
	// Empty: the name has no data itself but names below it do (RFC 8020's
	// empty non-terminal). The reply is NODATA.
	Empty
	// Unready: the Answerer has just started and has no data yet. The query is dropped so that the
	// resolver tries another name server.
	Unready
	// Unsure: the Answerer does not know the name, but its data is still incomplete. The reply is
	// SERVFAIL, which resolvers do not cache as nonexistence. Types that an Answer cannot have, such
	// as CAA, are answered from the static records.
	Unsure
)

// String returns the result's name in lower case, for logs and tests.
func (r Result) String() string {
	if r >= Found && r <= Unsure {
		return [...]string{Found: "found", NotFound: "not found", Empty: "empty", Unready: "unready", Unsure: "unsure"}[r]
	}
	return "invalid"
}

// Answer holds the data of all record types for one name and client. It must not be modified after
// Lookup returns it, because the server caches packed replies in it.
type Answer struct {
	// Targets are the endpoints to return.
	Targets []Target
	// Addrs are the addresses for A and AAAA records. If nil, those of the first target with the
	// lowest Priority are used. Resolvers may reorder them.
	Addrs []netip.Addr
	// Place names the destination, such as a region, in metrics, and must have few distinct values.
	// Answers with an empty Place are not counted.
	Place string
	// TXT are the strings of the name's TXT record, in order. Strings longer
	// than 255 octets are split, as RFC 1035 section 3.3.14 requires.
	TXT []string
	// Apart, if set, puts each TXT string in a separate record.
	Apart bool
	// TTL is how long resolvers may cache the answer. It is rounded up to whole seconds.
	TTL time.Duration
	// Service marks a service name such as "_triton-http._tcp.<host>", which has only SRV records
	// (RFC 2782).
	Service bool
	// Stale marks an answer from saved state that could not be refreshed. EDNS replies then carry
	// Extended DNS Error 3 (RFC 8914).
	Stale bool

	templates template.Set                          // cached reply templates
	counters  [2]atomic.Pointer[prometheus.Counter] // counters for Place, without and with a client subnet
}

// Target is one endpoint of an Answer, as published in A, AAAA, HTTPS, SVCB and SRV records.
type Target struct {
	// Name is the endpoint's host name, relative to the zone or absolute with a final dot. Empty
	// means the query name.
	Name string
	// Addrs are the endpoint's IPv4 and IPv6 addresses, in reply order.
	Addrs []netip.Addr
	// Port is the endpoint's TCP port, or 0 for the scheme's default.
	Port uint16
	// ALPN lists the protocols supported over TLS in addition to HTTP/1.1, such as "h2". If nil,
	// the endpoint gets no HTTPS record, because that record makes clients use TLS.
	ALPN []string
	// Priority orders targets as in RFC 9460: the lowest is tried first. 0 counts as 1.
	Priority uint16
}

// primaryTarget returns the first target with the lowest priority. A and AAAA both default to this target,
// so they never point to different destinations.
func (a *Answer) primaryTarget() *Target {
	var best *Target
	for i := range a.Targets {
		if best == nil || a.Targets[i].Priority < best.Priority {
			best = &a.Targets[i]
		}
	}
	return best
}

// records returns the answer's record set of type qtype with the given owner name, or nil.
func (a *Answer) records(z *zone, owner string, qtype uint16) []dns.RR {
	header := dns.RR_Header{Name: owner, Rrtype: qtype, Class: dns.ClassINET, Ttl: seconds(a.TTL)}
	if a.Service != (qtype == dns.TypeSRV) {
		return nil
	}
	switch qtype {
	case dns.TypeHTTPS, dns.TypeSVCB, dns.TypeSRV:
		return a.serviceRecords(z, header)
	case dns.TypeA, dns.TypeAAAA:
		if a.Addrs != nil {
			return addressRecords(header, a.Addrs)
		}
		if target := a.primaryTarget(); target != nil {
			return addressRecords(header, target.Addrs)
		}
	case dns.TypeTXT:
		if len(a.TXT) == 0 {
			return nil
		}
		if !a.Apart {
			return []dns.RR{&dns.TXT{Hdr: header, Txt: characterStrings(a.TXT)}}
		}
		set := make([]dns.RR, len(a.TXT))
		for i := range a.TXT {
			set[i] = &dns.TXT{Hdr: header, Txt: characterStrings(a.TXT[i : i+1])}
		}
		return set
	}
	return nil
}

// serviceRecords returns one HTTPS, SVCB or SRV record per target, according to header.Rrtype.
func (a *Answer) serviceRecords(z *zone, header dns.RR_Header) []dns.RR {
	var set []dns.RR
	for i := range a.Targets {
		t := &a.Targets[i]
		priority, name := max(1, t.Priority), strings.ToLower(header.Name) // so the signature is independent of the query's case
		if t.Name != "" {
			name = z.absolute(t.Name)
		}
		switch {
		case header.Rrtype == dns.TypeSRV:
			set = append(set, &dns.SRV{Hdr: header, Priority: priority, Port: t.Port, Target: name})
		case header.Rrtype == dns.TypeSVCB:
			set = append(set, &dns.SVCB{Hdr: header, Priority: priority, Target: name, Value: t.parameters()})
		case t.ALPN != nil:
			set = append(set, &dns.HTTPS{SVCB: dns.SVCB{Hdr: header, Priority: priority, Target: name, Value: t.parameters()}})
		}
	}
	return set
}

// parameters returns the SvcParams that let a client connect without further queries (RFC 9460
// section 7).
func (t *Target) parameters() []dns.SVCBKeyValue {
	var all []dns.SVCBKeyValue
	if t.ALPN != nil {
		all = append(all, &dns.SVCBAlpn{Alpn: t.ALPN})
	}
	if t.Port != 0 {
		all = append(all, &dns.SVCBPort{Port: t.Port})
	}
	var four, six []net.IP
	for _, addr := range t.Addrs {
		if addr = addr.Unmap(); addr.Is4() {
			four = append(four, addr.AsSlice())
		} else {
			six = append(six, addr.AsSlice())
		}
	}
	if four != nil {
		all = append(all, &dns.SVCBIPv4Hint{Hint: four})
	}
	if six != nil {
		all = append(all, &dns.SVCBIPv6Hint{Hint: six})
	}
	return all
}

// addresses returns address records for SRV targets, saving resolvers a query. HTTPS records carry
// the addresses as hints instead.
func (a *Answer) addresses(z *zone) []dns.RR {
	var all []dns.RR
	for _, rtype := range []uint16{dns.TypeA, dns.TypeAAAA} {
		for i := range a.Targets {
			t := &a.Targets[i]
			if t.Name != "" {
				all = append(all, addressRecords(dns.RR_Header{Name: z.absolute(t.Name), Rrtype: rtype, Class: dns.ClassINET, Ttl: seconds(a.TTL)}, t.Addrs)...)
			}
		}
	}
	return all
}

// addressRecords returns an A or AAAA record, according to header.Rrtype, for each address of that
// family.
func addressRecords(header dns.RR_Header, addrs []netip.Addr) []dns.RR {
	var set []dns.RR
	for _, addr := range addrs {
		addr = addr.Unmap()
		switch {
		case header.Rrtype == dns.TypeA && addr.Is4():
			set = append(set, &dns.A{Hdr: header, A: addr.AsSlice()})
		case header.Rrtype == dns.TypeAAAA && addr.Is6():
			set = append(set, &dns.AAAA{Hdr: header, AAAA: addr.AsSlice()})
		}
	}
	return set
}

// characterStrings splits texts into the strings of a TXT record. The library
// keeps them in zone-file form, where a backslash starts an escape.
func characterStrings(texts []string) []string {
	const longest = 255 // RFC 1035 section 3.3: one length octet
	out := make([]string, 0, len(texts))
	for _, text := range texts {
		for len(text) > longest {
			out = append(out, escapeText(text[:longest]))
			text = text[longest:]
		}
		out = append(out, escapeText(text))
	}
	return out
}

func escapeText(s string) string { return strings.ReplaceAll(s, `\`, `\\`) }

// seconds converts a TTL to whole seconds, capped at 31 bits (RFC 2181 section 8). It rounds up so
// that a sub-second TTL does not disable caching.
func seconds(d time.Duration) uint32 {
	const maximum = 1<<31 - 1
	d = min(max(d, 0), maximum*time.Second)
	return uint32((d + time.Second - 1) / time.Second)
}
