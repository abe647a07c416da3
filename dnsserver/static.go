package dnsserver

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// maxSetSize is the maximum number of static records with the same name and type. A larger set would
// not fit in a DNS message, however small its records were.
const maxSetSize = 4096

// maxStaticErrors is the maximum number of invalid static records that are reported. It keeps the
// report short when every record has the same mistake.
const maxStaticErrors = 50

// StaticError is a problem with one entry of [Zone.Static].
type StaticError struct {
	Index int    // position in Zone.Static
	Entry string // the entry's text
	Err   error
}

// Error implements error.
func (e *StaticError) Error() string { return fmt.Sprintf("static record %q: %v", e.Entry, e.Err) }

// Unwrap returns e.Err.
func (e *StaticError) Unwrap() error { return e.Err }

// StaticErrors lists the invalid entries of [Zone.Static].
type StaticErrors []*StaticError

// Error returns one problem per line.
func (all StaticErrors) Error() string {
	lines := make([]string, len(all))
	for i, e := range all {
		lines[i] = e.Error()
	}
	return strings.Join(lines, "\n")
}

// Check returns the error that [New] would return for the zone. If static records are at fault, it
// wraps [StaticErrors].
func (z *Zone) Check() error {
	_, err := newZone(*z)
	return err
}

// parseStatic reads one static record.
func parseStatic(zone, line string, ttl uint32) (dns.RR, error) {
	parser := dns.NewZoneParser(strings.NewReader(line+endOfInput), zone, "")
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
	if _, err := dns.PackRR(rr, make([]byte, dns.Len(rr)+1), 0, nil, false); err != nil {
		return nil, fmt.Errorf("cannot encode record: %w", err)
	}
	if to := target(rr); strings.HasSuffix("."+strings.ToLower(to), "."+zone+zone) {
		return nil, fmt.Errorf("target %s contains the zone name twice; end an absolute name with a dot", to)
	}
	return rr, nil
}

// target returns the target name of the common record types that have one, or "".
func target(rr dns.RR) string {
	switch rr := rr.(type) {
	case *dns.CNAME:
		return rr.Target
	case *dns.DNAME:
		return rr.Target
	case *dns.NS:
		return rr.Ns
	case *dns.PTR:
		return rr.Ptr
	case *dns.MX:
		return rr.Mx
	case *dns.SRV:
		return rr.Target
	}
	return ""
}

// addStatic adds all static records. The error is [StaticErrors].
func (z *zone) addStatic(opts Zone) error {
	var errs StaticErrors
	report := func(i int, err error) {
		if err != nil && len(errs) < maxStaticErrors {
			errs = append(errs, &StaticError{i, opts.Static[i], err})
		}
	}
	added := make([]*dns.RR_Header, len(opts.Static))
	for i, line := range opts.Static {
		rr, err := parseStatic(z.name, line, seconds(opts.TTL))
		if err == nil {
			err = z.addRecord(rr, opts.Reserved)
		}
		if report(i, err); err == nil {
			added[i] = rr.Header()
		}
	}
	//  Look for hidden records in a second pass, because a delegation can come later in the list than
	// the records that it hides.
	for i, header := range added {
		if header != nil {
			report(i, z.checkReachable(header))
		}
	}
	if errs != nil {
		return errs
	}
	return nil
}

// addRecord checks and adds one static record.
func (z *zone) addRecord(rr dns.RR, reserved []string) error {
	header := rr.Header()
	header.Name = canonicalName(header.Name)
	if err := z.checkOwner(header, reserved); err != nil {
		return err
	}
	if err := z.checkType(header); err != nil {
		return err
	}
	if n := z.nodes[header.Name]; n != nil {
		if err := n.checkConflicts(rr); err != nil {
			return err
		}
	}
	z.add(rr)
	z.wildcard = z.wildcard || strings.HasPrefix(header.Name, "*.")
	z.redirects = z.redirects || header.Rrtype == dns.TypeNS || header.Rrtype == dns.TypeDNAME
	return nil
}

// canonicalName returns an absolute name as it appears in a parsed query: in lower case, and with
// escapes only where they are needed.
func canonicalName(name string) string {
	var wire [maxName + 1]byte
	if end, err := dns.PackDomainName(name, wire[:], 0, nil, false); err == nil {
		name = textOf(wire[:end])
	}
	return strings.ToLower(name)
}

// checkOwner rejects the classes and owner names that static records may not use.
func (z *zone) checkOwner(header *dns.RR_Header, reserved []string) error {
	name := header.Name
	switch {
	case header.Class != dns.ClassINET:
		return errors.New("class must be IN")
	case !z.contains(name):
		return fmt.Errorf("%s is outside of the zone", name)
	case name != z.name && strings.HasSuffix(name, "."+z.name+z.name):
		return fmt.Errorf("%s contains the zone name twice; end an absolute name with a dot", name)
	}
	// Names that start with an underscore are allowed below a reserved name, because certificate
	// authorities validate a domain through such records, for example _acme-challenge. They cannot
	// collide with a generated host name, which never starts with an underscore.
	isValidation := strings.HasPrefix(name, "_")
	for _, r := range reserved {
		if top := z.absolute(r); name == top || within(top, name) && !isValidation {
			return fmt.Errorf("%s is reserved for generated answers; choose a name outside %s, or one below it that starts with an underscore", name, top)
		}
	}
	return nil
}

// checkType rejects the types that static records may not have at their owner name.
func (z *zone) checkType(header *dns.RR_Header) error {
	rtype, apex := dns.Type(header.Rrtype), header.Name == z.name
	is := func(types ...uint16) bool { return slices.Contains(types, header.Rrtype) }
	switch {
	case is(dns.TypeOPT, dns.TypeNone) || header.Rrtype >= dns.TypeNXNAME && header.Rrtype <= dns.TypeANY:
		return fmt.Errorf("type %s is for queries only", rtype)
	case is(dns.TypeSOA, dns.TypeRRSIG, dns.TypeNSEC, dns.TypeNSEC3, dns.TypeNSEC3PARAM),
		apex && is(dns.TypeNS, dns.TypeDNSKEY, dns.TypeCDS, dns.TypeCDNSKEY):
		return fmt.Errorf("this %s record is generated by the server; remove it", rtype)
	case apex && is(dns.TypeCNAME, dns.TypeDNAME):
		return fmt.Errorf("%s is not allowed at the zone apex, whose own records it would hide; choose a name below the zone", rtype)
	case apex && is(dns.TypeDS):
		return errors.New("the zone's own DS record belongs in the parent zone; move it there")
	case apex && is(dns.TypeA, dns.TypeAAAA, dns.TypeHTTPS, dns.TypeSVCB):
		return fmt.Errorf("type %s at the zone apex is answered per client and cannot be static; remove it", rtype)
	case is(dns.TypeNS, dns.TypeDNAME) && strings.HasPrefix(header.Name, "*."):
		return fmt.Errorf("a wildcard %s has no defined meaning (RFC 4592 section 4); list each name", rtype)
	case is(dns.TypeNS, dns.TypeDNAME):
		for _, ns := range z.nodes[z.name].sets[dns.TypeNS] {
			if within(header.Name, target(ns)) {
				return fmt.Errorf("this %s record would hide the name server %s; choose another name", rtype, target(ns))
			}
		}
	}
	return nil
}

// checkConflicts returns an error if rr cannot be added to the node's records.
func (n *node) checkConflicts(rr dns.RR) error {
	name, rtype := rr.Header().Name, rr.Header().Rrtype
	set := n.sets[rtype]
	switch {
	case n.nameServer && (rtype == dns.TypeA || rtype == dns.TypeAAAA):
		return fmt.Errorf("%s is a name server and cannot have static addresses; set them in the name server list", name)
	case n.has(rr):
		return errors.New("record is listed twice; remove one")
	case n.sets[dns.TypeCNAME] != nil || rtype == dns.TypeCNAME && len(n.sets) > 0:
		return fmt.Errorf("%s has a CNAME alongside other records, which RFC 1034 section 3.6.2 forbids; remove one", name)
	case rtype == dns.TypeDNAME && set != nil:
		return fmt.Errorf("%s has more than one DNAME; remove one", name)
	case len(set) >= maxSetSize:
		return fmt.Errorf("%s has more %s records than fit in a reply; keep fewer than %d", name, dns.Type(rtype), maxSetSize)
	}
	return nil
}

// checkReachable rejects a record that no query would return, because a delegation or DNAME hides it.
func (z *zone) checkReachable(header *dns.RR_Header) error {
	owner, n := z.redirection(header.Name)
	delegated := n != nil && n.sets[dns.TypeNS] != nil
	switch rtype := header.Rrtype; {
	case delegated && (rtype == dns.TypeA || rtype == dns.TypeAAAA): // may be glue
	case delegated && owner == header.Name && (rtype == dns.TypeNS || rtype == dns.TypeDS):
	case delegated:
		return fmt.Errorf("%s is hidden by the delegation of %s; move the record to that zone", header.Name, owner)
	case n != nil:
		return fmt.Errorf("%s is hidden by the DNAME of %s; remove one of them", header.Name, owner)
	case rtype == dns.TypeDS:
		return fmt.Errorf("%s has a DS record but no delegation; add its NS records", header.Name)
	}
	return nil
}
