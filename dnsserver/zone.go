package dnsserver

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
)

// zone holds the static zone data. It is immutable; a reload replaces it atomically.
type zone struct {
	name     string // absolute, lower case
	nodes    map[string]*node
	soa      dns.SOA
	wildcard bool         // some static record is a wildcard
	keys     *dnssec.Keys // nil: unsigned
}

// node is a name in the static zone data. A node without record sets is an empty non-terminal or is
// served by the Answerer.
type node struct {
	sets map[uint16][]dns.RR
	// staticOnly is set for name servers and CNAME owners, for which the Answerer is never consulted.
	staticOnly bool
}

// newZone checks a zone's options and builds it. An error names the record or
// name at fault and the remedy.
func newZone(opts Zone) (*zone, error) {
	name, err := zoneName(opts.Name)
	if err != nil {
		return nil, err
	}
	z := &zone{name: name, nodes: map[string]*node{name: {}}, keys: opts.Keys}
	if len(opts.NS) == 0 {
		return nil, fmt.Errorf("zone %s: no name server; add at least one (two are recommended) with its addresses", name)
	}
	mbox, err := z.mailbox(opts.Hostmaster)
	if err != nil {
		return nil, err
	}
	if err := z.addNameServers(opts); err != nil {
		return nil, err
	}
	z.soa = dns.SOA{
		Hdr:     dns.RR_Header{Name: name, Rrtype: dns.TypeSOA, Class: dns.ClassINET, Ttl: seconds(opts.TTL)},
		Ns:      z.absolute(opts.NS[0].Name),
		Mbox:    mbox,
		Serial:  opts.Serial,
		Refresh: seconds(opts.Refresh),
		Retry:   seconds(opts.Retry),
		Expire:  seconds(opts.Expire),
		Minttl:  seconds(opts.Negative),
	}
	soa := z.soa
	z.add(&soa)
	for _, line := range opts.Static {
		if err := z.addStatic(line, opts); err != nil {
			return nil, fmt.Errorf("zone %s: static record %q: %w", name, line, err)
		}
	}
	return z, z.finish()
}

// zoneName returns the apex in canonical form.
func zoneName(s string) (string, error) {
	name := strings.ToLower(dns.Fqdn(s))
	if s == "" || name == "." {
		return "", errors.New("zone name is empty; set the domain that is delegated to this server")
	}
	if _, ok := dns.IsDomainName(name); !ok || !plain(name) {
		return "", fmt.Errorf("zone name %q must be a domain name containing only letters, digits, hyphens and underscores", s)
	}
	return name, nil
}

// plain reports whether name contains only lower-case letters, digits, hyphens, underscores and
// dots, and so needs no escaping.
func plain(name string) bool {
	return strings.IndexFunc(name, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '-' && r != '_' && r != '.'
	}) < 0
}

// absolute returns a configured name in canonical form. The input is relative to the zone unless it
// ends in a dot, and "@" stands for the apex.
func (z *zone) absolute(name string) string {
	switch {
	case name == "@":
		return z.name
	case strings.HasSuffix(name, "."):
		return strings.ToLower(name)
	}
	return strings.ToLower(name) + "." + z.name
}

// contains reports whether a canonical name is the apex or below it.
func (z *zone) contains(name string) bool { return within(z.name, name) }

// within reports whether name is parent or a subdomain of it. Escaped dots do not separate labels.
func within(parent, name string) bool {
	if !strings.HasSuffix(name, parent) {
		return false
	}
	at := len(name) - len(parent)
	if at == 0 || parent == "." {
		return true
	}
	if name[at-1] != '.' {
		return false
	}
	escapes := 0
	for i := at - 2; i >= 0 && name[i] == '\\'; i-- {
		escapes++
	}
	return escapes%2 == 0
}

// mailbox turns "user@host" into the name that SOA's RNAME wants: dots before
// the @ are escaped (RFC 1035 section 8).
func (z *zone) mailbox(address string) (string, error) {
	if address == "" {
		return "hostmaster." + z.name, nil
	}
	user, host, ok := strings.Cut(address, "@")
	name := strings.ReplaceAll(user, ".", `\.`) + "." + strings.ToLower(dns.Fqdn(host))
	if _, valid := dns.IsDomainName(name); !ok || user == "" || host == "" || !valid {
		return "", fmt.Errorf("zone %s: hostmaster %q is not a mailbox; write it as user@host", z.name, address)
	}
	return name, nil
}

// addNameServers adds the NS set and, for names inside the zone, their
// addresses.
func (z *zone) addNameServers(opts Zone) error {
	ttl := seconds(opts.TTL)
	for _, server := range opts.NS {
		name := z.absolute(server.Name)
		if _, ok := dns.IsDomainName(name); !ok || !plain(name) || name == z.name {
			return fmt.Errorf("zone %s: name server %q must be a valid host name other than the zone apex", z.name, server.Name)
		}
		if strings.HasSuffix(name, "."+z.name+z.name) {
			return fmt.Errorf("zone %s: name server %q lacks the final dot", z.name, server.Name)
		}
		ns := &dns.NS{Hdr: dns.RR_Header{Name: z.name, Rrtype: dns.TypeNS, Class: dns.ClassINET, Ttl: ttl}, Ns: name}
		if !z.addUnique(ns) {
			return fmt.Errorf("zone %s: name server %q is listed twice", z.name, server.Name)
		}
		if !z.contains(name) {
			if len(server.Addrs) > 0 {
				return fmt.Errorf("zone %s: name server %q is outside of the zone, so its addresses cannot be served here; remove them", z.name, server.Name)
			}
			continue
		}
		if err := z.addGlue(name, server.Addrs, ttl); err != nil {
			return err
		}
	}
	return nil
}

// addGlue adds a name server's own addresses.
func (z *zone) addGlue(name string, addrs []netip.Addr, ttl uint32) error {
	header := dns.RR_Header{Name: name, Class: dns.ClassINET, Ttl: ttl}
	for _, rtype := range []uint16{dns.TypeA, dns.TypeAAAA} {
		header.Rrtype = rtype
		for _, rr := range addressRecords(header, addrs) {
			if !z.addUnique(rr) {
				return fmt.Errorf("zone %s: name server %s lists an address twice: %s", z.name, name, rr)
			}
		}
	}
	n := z.nodes[name]
	if n == nil || len(n.sets) == 0 {
		return fmt.Errorf("zone %s: name server %s has no address; add its public IP addresses", z.name, name)
	}
	n.staticOnly = true
	return nil
}

// CheckStatic validates the syntax of a static record and returns its canonical form. Conflicts
// with other records are detected only when the zone is built.
func CheckStatic(zone, line string) (string, error) {
	rr, err := parseStatic(dns.CanonicalName(zone), line, 0)
	switch {
	case err != nil:
		return "", err
	case target(rr) != "":
		return strings.ToLower(rr.String()), nil
	default:
		return rr.String(), nil
	}
}

// parseStatic reads one static record.
func parseStatic(zone, line string, ttl uint32) (dns.RR, error) {
	parser := dns.NewZoneParser(strings.NewReader(line+"\n"), zone, "")
	parser.SetDefaultTTL(ttl)
	rr, ok := parser.Next()
	if err := parser.Err(); err != nil {
		return nil, fmt.Errorf("not a record in zone-file form: %w", err)
	}
	if !ok {
		return nil, errors.New("no record; write owner, TTL, type and data as in a zone file")
	}
	if parser.Comment() != "" {
		return nil, errors.New("an unquoted semicolon starts a zone-file comment; put the text in double quotes")
	}
	if text, ok := rr.(*dns.TXT); ok && len(text.Txt) > 1 && !strings.Contains(line, `"`) {
		return nil, errors.New("unquoted words become separate TXT strings, which clients join without spaces; put the text in double quotes")
	}
	if _, more := parser.Next(); more || parser.Err() != nil {
		return nil, errors.New("more than one record; write one per entry")
	}
	if _, err := dns.PackRR(rr, make([]byte, dns.MaxMsgSize), 0, nil, false); err != nil {
		return nil, fmt.Errorf("cannot encode record: %w", err)
	}
	if to := target(rr); strings.HasSuffix("."+strings.ToLower(to), "."+zone+zone) {
		return nil, fmt.Errorf("target %s contains the zone name twice; end an absolute name with a dot", to)
	}
	return rr, nil
}

// target returns the target name of a CNAME, MX or SRV record, or "" for other types.
func target(rr dns.RR) string {
	switch rr := rr.(type) {
	case *dns.CNAME:
		return rr.Target
	case *dns.MX:
		return rr.Mx
	case *dns.SRV:
		return rr.Target
	}
	return ""
}

// addStatic parses and adds one static record.
func (z *zone) addStatic(line string, opts Zone) error {
	rr, err := parseStatic(z.name, line, seconds(opts.TTL))
	if err != nil {
		return err
	}
	header := rr.Header()
	header.Name = strings.ToLower(header.Name)
	if err := z.checkStatic(header, opts); err != nil {
		return err
	}
	if !z.addUnique(rr) {
		return errors.New("record is listed twice")
	}
	z.wildcard = z.wildcard || strings.HasPrefix(header.Name, "*.")
	return nil
}

// checkStatic rejects classes, types and owner names that static records may not use.
func (z *zone) checkStatic(header *dns.RR_Header, opts Zone) error {
	name := header.Name
	switch {
	case header.Class != dns.ClassINET:
		return errors.New("class must be IN")
	case !z.contains(name):
		return fmt.Errorf("%s is outside of the zone", name)
	case name != z.name && strings.HasSuffix(name, "."+z.name+z.name):
		return fmt.Errorf("%s contains the zone name twice; end an absolute name with a dot", name)
	}
	switch header.Rrtype {
	case dns.TypeNS, dns.TypeSOA, dns.TypeDNAME, dns.TypeDS, dns.TypeDNSKEY, dns.TypeRRSIG,
		dns.TypeNSEC, dns.TypeNSEC3, dns.TypeNSEC3PARAM, dns.TypeCDS, dns.TypeCDNSKEY, dns.TypeOPT, dns.TypeNone:
		return fmt.Errorf("type %s is not allowed in static records: it is generated by the server or requires a delegation", dns.Type(header.Rrtype))
	}
	if header.Rrtype >= dns.TypeTKEY && header.Rrtype <= dns.TypeANY {
		return fmt.Errorf("type %s is for queries only", dns.Type(header.Rrtype))
	}
	if name == z.name {
		switch header.Rrtype {
		case dns.TypeCNAME:
			return errors.New("CNAME is not allowed at the zone apex, which has SOA and NS records (RFC 1912 section 2.4)")
		case dns.TypeA, dns.TypeAAAA, dns.TypeHTTPS, dns.TypeSVCB:
			return fmt.Errorf("type %s at the zone apex is answered per client and cannot be static", dns.Type(header.Rrtype))
		}
	}
	if n := z.nodes[name]; n != nil && n.staticOnly && n.sets[dns.TypeCNAME] == nil {
		return fmt.Errorf("%s is a name server and cannot have static records; set its addresses in the name server list", name)
	}
	for _, reserved := range opts.Reserved {
		if within(z.absolute(reserved), name) {
			return fmt.Errorf("%s is reserved for names answered per client; choose a name that is not %s or below it", name, z.absolute(reserved))
		}
	}
	return nil
}

// add adds a record and the empty non-terminals above it.
func (z *zone) add(rr dns.RR) {
	header := rr.Header()
	n := z.node(header.Name)
	if n.sets == nil {
		n.sets = make(map[uint16][]dns.RR)
	}
	n.sets[header.Rrtype] = append(n.sets[header.Rrtype], rr)
	if header.Rrtype == dns.TypeCNAME {
		n.staticOnly = true
	}
}

// addUnique adds a record and returns true, or returns false for a duplicate.
func (z *zone) addUnique(rr dns.RR) bool {
	if n := z.nodes[rr.Header().Name]; n != nil {
		for _, other := range n.sets[rr.Header().Rrtype] {
			if dns.IsDuplicate(rr, other) {
				return false
			}
		}
	}
	z.add(rr)
	return true
}

// node returns the node for name, creating it and its ancestors if necessary.
func (z *zone) node(name string) *node {
	for at := name; z.nodes[at] == nil; at = parent(at) {
		z.nodes[at] = &node{}
	}
	return z.nodes[name]
}

// parent returns the name without its first label.
func parent(name string) string {
	at, end := dns.NextLabel(name, 0)
	if end {
		return "."
	}
	return name[at:]
}

// finish checks for CNAME conflicts and gives each record set its lowest TTL (RFC 2181 section
// 5.2).
func (z *zone) finish() error {
	for name, n := range z.nodes {
		if cnames := n.sets[dns.TypeCNAME]; len(cnames) > 1 || (len(cnames) == 1 && len(n.sets) > 1) {
			return fmt.Errorf("zone %s: %s has a CNAME alongside other records, which RFC 1034 section 3.6.2 forbids; remove one", z.name, name)
		}
		for _, set := range n.sets {
			lowest := slices.MinFunc(set, func(a, b dns.RR) int { return int(int64(a.Header().Ttl) - int64(b.Header().Ttl)) })
			for _, rr := range set {
				rr.Header().Ttl = lowest.Header().Ttl
			}
		}
	}
	return nil
}

// negativeSOA returns the SOA record for a negative reply, with the negative caching TTL (RFC 2308
// section 3). Its in-zone names use the query's letter case so that they compress to pointers into
// the question.
func (z *zone) negativeSOA(qname string) *dns.SOA {
	soa := z.soa
	soa.Hdr.Ttl = min(soa.Hdr.Ttl, soa.Minttl)
	if asked := qname[len(qname)-len(z.name):]; asked != z.name {
		soa.Hdr.Name = asked
		soa.Ns = matchZoneCase(soa.Ns, z.name, asked)
		soa.Mbox = matchZoneCase(soa.Mbox, z.name, asked)
	}
	return &soa
}

// matchZoneCase rewrites the zone suffix of name in the query's letter case.
func matchZoneCase(name, zone, asked string) string {
	if !within(zone, name) {
		return name
	}
	return name[:len(name)-len(zone)] + asked
}
