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

// Answerer decides what a name of the zone means for a client. The server
// asks it for every query that the zone's own records do not settle, from
// many goroutines at once, so it must be fast (microseconds: no I/O) and safe
// for concurrent use.
//
// The promise that health never makes a name vanish is the Answerer's: for a
// configured name it returns Found with its last good Answer however bad
// things look. The server turns nothing but NotFound into NXDOMAIN.
type Answerer interface {
	// Lookup answers for name, the absolute lower-case query name (it ends in
	// a dot and lies inside the zone), and for a client.
	//
	// scope is the prefix length in bits for which the answer holds (RFC 7871
	// SCOPE PREFIX-LENGTH, in client's address family). Every address inside
	// of it must get this same answer, and scopes must be equal or disjoint.
	// It counts only with Found and is clamped to the family's width.
	Lookup(name string, client Client) (answer *Answer, scope uint8, result Result)

	// Generation changes whenever any answer may have changed. Whoever keeps
	// answers compares it before reusing one.
	Generation() uint64
}

// Client is for whom an answer is.
type Client struct {
	// Prefix is what the query's client-subnet option carried, bits as they came, or the
	// packet's source address as a /32 or /128.
	Prefix netip.Prefix
	// Sender is set for the latter: it may be a resolver, and stand for one client or a million.
	Sender bool
	// Lane is the number of who asks: goroutines that ask at one time have different ones, as far
	// as that matters for speed. Counts that are kept by it do not wait for each other's cores.
	Lane int
}

// Result says what the Answerer knows of a name. Its zero value is no result
// and is answered with SERVFAIL, so that a forgotten one denies nothing.
type Result uint8

// The results of a lookup.
const (
	// Found: the name exists and its Answer is not nil. A type that the
	// Answer has no data for is answered NODATA.
	Found Result = iota + 1
	// NotFound: the name does not exist by configuration. The reply is
	// NXDOMAIN, but where static records lie at or below the name.
	NotFound
	// Empty: the name has no data itself but names below it do (RFC 8020's
	// empty non-terminal). The reply is NODATA.
	Empty
	// Unready: neither a last good state nor a first sync yet. The query is
	// dropped, so that the resolver asks another name server.
	Unready
	// Unsure: started but not synced, and the name is not in the
	// configuration: it may be a learnt one. The reply is SERVFAIL, which a
	// resolver does not take for a denial.
	Unsure
)

// String returns the result's name in lower case, for logs and tests.
func (r Result) String() string {
	switch r {
	case Found:
		return "found"
	case NotFound:
		return "not found"
	case Empty:
		return "empty"
	case Unready:
		return "unready"
	case Unsure:
		return "unsure"
	}
	return "invalid"
}

// Answer is everything that the server may say of a name to a client. It is
// immutable once returned by Lookup: the same pointer means the same bytes,
// so that packed replies can hang on it.
type Answer struct {
	// Targets are the endpoints to give.
	Targets []Target
	// Addrs are what A and AAAA give; where there are none, those of the first target with the lowest
	// Priority. Resolvers change their order.
	Addrs []netip.Addr
	// Place is what metrics call the place that was decided on; empty is not counted. There are few.
	Place string
	// TXT are the strings of the name's TXT record, in order. Strings longer
	// than 255 octets are split, as RFC 1035 section 3.3.14 needs.
	TXT []string
	// Apart makes each of TXT a record of its own.
	Apart bool
	// TTL is how long resolvers may keep the answer. It goes out in whole
	// seconds, rounded up.
	TTL time.Duration
	// Service is set for the name of a service, as "_triton-http._tcp" below a host: it has SRV
	// records (RFC 2782) and no others.
	Service bool
	// Stale marks an answer from a last good state that could not be
	// refreshed: a reply with EDNS says so by Extended DNS Error 3 (RFC 8914).
	Stale bool

	packed   template.Set                          // replies that were packed from it
	counters [2]atomic.Pointer[prometheus.Counter] // of Place, without and with a client subnet
}

// Target is one endpoint of an Answer: what A, AAAA and, where they are
// served, HTTPS and SVCB records say of it.
type Target struct {
	// Name is the endpoint's own name, relative to the zone or absolute with a final dot; empty
	// is the name that was asked.
	Name string
	// Addrs are its IPv4 and IPv6 addresses, in the order to give them.
	Addrs []netip.Addr
	// Port is its TCP port, 0 for the scheme's default.
	Port uint16
	// ALPN are the protocol ids that it speaks over TLS beside HTTP/1.1: "h2". An endpoint
	// without any has no HTTPS record, which would have clients ask for a certificate.
	ALPN []string
	// Priority orders targets as in RFC 9460: the lowest is tried first. 0 counts as 1.
	Priority uint16
}

// first returns the target whose addresses A and AAAA give where the answer has none of its own: the first
// of the lowest priority. One target, so that the two types never begin with two places.
func (a *Answer) first() *Target {
	var best *Target
	for i := range a.Targets {
		if best == nil || a.Targets[i].Priority < best.Priority {
			best = &a.Targets[i]
		}
	}
	return best
}

// records returns the answer's record set of one type under owner, a name of the zone, nil if
// it has none.
func (a *Answer) records(z *zone, owner string, qtype uint16) []dns.RR {
	header := dns.RR_Header{Name: owner, Rrtype: qtype, Class: dns.ClassINET, Ttl: seconds(a.TTL)}
	if a.Service != (qtype == dns.TypeSRV) {
		return nil
	}
	switch qtype {
	case dns.TypeHTTPS, dns.TypeSVCB, dns.TypeSRV:
		return a.ranked(z, header)
	case dns.TypeA, dns.TypeAAAA:
		if a.Addrs != nil {
			return addressRecords(header, a.Addrs)
		}
		if target := a.first(); target != nil {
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

// ranked returns a record of type HTTPS, SVCB or SRV, as the header says, for every target.
func (a *Answer) ranked(z *zone, header dns.RR_Header) []dns.RR {
	var set []dns.RR
	for i := range a.Targets {
		t := &a.Targets[i]
		priority, name := max(1, t.Priority), strings.ToLower(header.Name) // one signature for all spellings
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

// parameters are what a client needs to know to connect without asking for more (RFC 9460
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

// addresses returns the addresses of the targets that SRV records name, which resolvers would
// ask for next. HTTPS records have them as hints.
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

// addressRecords returns an A or AAAA record, as the header says, for every
// address of that family.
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

// seconds converts a TTL to whole seconds, rounded up, so that a TTL of less
// than a second does not become "never keep", and inside the 31 bits of RFC
// 2181 section 8.
func seconds(d time.Duration) uint32 {
	const most = 1<<31 - 1
	switch whole := (d + time.Second - 1) / time.Second; {
	case d <= 0:
		return 0
	case d > most*time.Second:
		return most
	default:
		return uint32(whole)
	}
}
