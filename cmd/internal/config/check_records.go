package config

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/director/acme"
	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

const (
	// minStaticTTL is the lowest TTL of a static record. Many resolvers raise lower ones.
	minStaticTTL = 5 * time.Second
	// maxStaticTTL is the highest TTL of a static record. A longer TTL saves few queries, prolongs
	// mistakes, and could keep a DNSSEC signature in caches after it has expired.
	maxStaticTTL = 24 * time.Hour
	// maxZoneFile is the size limit of zone.file: it allows about 160 bytes for each record of a file with
	// 100,000 records, the most that package dnsserver reads.
	maxZoneFile = 16 << 20
)

// sourcedRecord is a static record and the place that defines it.
type sourcedRecord struct {
	dnsserver.Record
	place strict.Problem // only Source, Line and Path are set
}

// problem returns a problem at the record's place.
func (r sourcedRecord) problem(what, remedy string) strict.Problem {
	p := r.place
	p.What, p.Remedy = what, remedy
	return p
}

// records checks the records of zone.static and zone.file. routed maps each routed name to its path.
func (c *checker) records(z *Zone, routed map[string]string) {
	c.file("zone.file", &z.File, optional)
	if !isName(z.Name) {
		return // already reported
	}
	zone := z.options()
	all := slices.Concat(c.staticRecords(z, &zone), c.fileRecords(z, &zone))
	for _, r := range all {
		zone.Static = append(zone.Static, r.String())
		c.routedConflict(r, routed)
	}
	// Report only the errors about static records. Any other error concerns the name servers, which
	// checker.nameServers checks.
	invalid, _ := errors.AsType[dnsserver.StaticErrors](node.CheckZone(zone))
	for _, e := range invalid {
		c.doc.Report(all[e.Index].problem(splitRemedy(e.Err, "correct or remove the record")))
	}
	c.warnOfLikelyMistakes(z, all, routed)
	c.static = all
}

// staticRecords checks each item of zone.static by itself and returns the valid ones.
func (c *checker) staticRecords(z *Zone, zone *dnsserver.Zone) (valid []sourcedRecord) {
	for i := range z.Static {
		r, at := &z.Static[i], index("zone.static", i)
		r.Name = z.relative(r.Name)
		nameOK := c.recordName(at+".name", r.Name)
		if r.TTL != 0 || c.doc.Has(at+".ttl") {
			between(c, at+".ttl", r.TTL, minStaticTTL, maxStaticTTL)
		}
		if !dnsserver.IsType(r.Type) {
			c.fail(at+".type", fmt.Sprintf("%q is not a DNS record type", r.Type), "write a type such as A, AAAA, CAA, CNAME, MX, SRV or TXT")
			continue
		}
		if !c.recordValue(at+".value", r) || !nameOK || r.TTL < 0 || c.doc.Tainted(at) {
			continue
		}
		parsed, err := zone.ParseStatic(r.line())
		if err != nil {
			c.failWith(at+".value", fmt.Errorf("%q is not a valid %s value: %w", r.Value, r.Type, err), "write it as in a zone file")
			continue
		}
		valid = append(valid, sourcedRecord{parsed, c.at(at, "", "")})
	}
	return valid
}

// recordLabel matches a label of a record's name. Underscores are for names such as _acme-challenge.
var recordLabel = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$`) })

func (c *checker) recordName(path, name string) bool {
	for i, label := range strings.Split(name, ".") {
		if name != "@" && !recordLabel().MatchString(label) && (i > 0 || label != "*") {
			c.fail(path, fmt.Sprintf("%q is not a name below the zone", name), "use dot-separated labels, with a leading \"*\" for a wildcard, or \"@\" for the zone apex")
			return false
		}
	}
	return true
}

// recordValue reports the mistakes in a value that the zone parser would explain poorly.
func (c *checker) recordValue(path string, r *Record) bool {
	ip, err := netip.ParseAddr(r.Value)
	switch {
	case r.Value == "":
		c.fail(path, "is missing", "write the record's value as in a zone file")
	case strings.ContainsAny(r.Value, "\r\n\x00"):
		c.fail(path, "has a line break or a zero byte", "write it on one line")
	case r.Type == "A" && (err != nil || !ip.Is4()):
		c.fail(path, fmt.Sprintf("%q is not an IPv4 address", r.Value), "write one like 192.0.2.1")
	case r.Type == "AAAA" && (err != nil || !ip.Is6() || ip.Is4In6() || ip.Zone() != ""):
		c.fail(path, fmt.Sprintf("%q is not an IPv6 address", r.Value), "write one like 2001:db8::1")
	default:
		return true
	}
	return false
}

// fileRecords reads zone.file and returns the records to serve.
func (c *checker) fileRecords(z *Zone, zone *dnsserver.Zone) (served []sourcedRecord) {
	const path = "zone.file"
	if c.skip || !c.readable(path, z.File) {
		return nil
	}
	text, err := userfile.Read(z.File, maxZoneFile)
	if err != nil {
		c.failWith(path, err, "use a zone file in BIND format")
		return nil
	}
	records, line, err := zone.ParseFile(text)
	if err != nil {
		what, remedy := splitRemedy(err, "write the record as NAME [TTL] [IN] TYPE DATA")
		c.doc.Report(strict.Problem{Source: z.File, Line: line, What: what, Remedy: remedy})
		return nil
	}
	if len(records) == 0 {
		c.warn(path, z.File+" has no records", "add some, or remove the setting")
	}
	warned, seen := map[string]bool{}, map[string]bool{}
	for _, record := range records {
		r := sourcedRecord{record, strict.Problem{Source: z.File, Line: record.Line}}
		warnOnce := func(what, remedy string) {
			if what != "" && !warned[what] {
				warned[what] = true
				c.onWarning(r.problem(what, remedy))
			}
		}
		key := r.Name + " " + r.Type + " " + r.Data
		if generated, what, remedy := z.generates(record); generated || seen[key] { // BIND also ignores repeats
			warnOnce(what, remedy)
			continue
		}
		seen[key] = true
		if limit := uint32(maxStaticTTL.Seconds()); r.TTL > limit {
			warnOnce("TTLs above one day are served as one day", "lower them to 1d or less")
			r.TTL = limit
		}
		served = append(served, r)
		c.cfg.loaded.records = append(c.cfg.loaded.records, r.String())
	}
	return served
}

// generates reports whether the director generates a record of the zone file itself, in which case the
// file's copy is ignored. If the file's copy may differ from the generated record, what and remedy hold a
// warning; otherwise they are empty.
func (z *Zone) generates(r dnsserver.Record) (generated bool, what, remedy string) {
	server := func(name string) int {
		return slices.IndexFunc(z.NS, func(ns NameServer) bool { return ns.host() == name })
	}
	switch apex := r.Name == "@"; {
	case apex && r.Type == "SOA":
		if fields := strings.Fields(r.Data); len(fields) < 3 || fields[2] != strconv.FormatUint(uint64(z.Serial), 10) {
			return true, "the SOA record is ignored, and its serial differs from zone.serial", "set zone.serial, which is the one served"
		}
		return true, "", ""
	case apex && r.Type == "NS":
		if server(r.Target) < 0 {
			return true, fmt.Sprintf("the name server %s is ignored", r.Data), "list it in zone.ns, or remove the record"
		}
		return true, "", ""
	case slices.Contains([]string{"RRSIG", "NSEC", "NSEC3", "NSEC3PARAM"}, r.Type),
		apex && slices.Contains([]string{"DNSKEY", "CDS", "CDNSKEY", "ZONEMD"}, r.Type):
		return true, "DNSSEC records are ignored, because directors sign their own answers", "remove them, and set zone.dnssec.key_dir to sign the zone"
	case r.Type == "A" || r.Type == "AAAA":
		i := server(r.Name)
		addr, err := netip.ParseAddr(r.Data)
		return i >= 0 && err == nil && slices.Contains(z.NS[i].Addresses, addr), "", ""
	}
	return false, "", ""
}

// routedConflict reports a record that would keep a name of zone.names from being routed.
func (c *checker) routedConflict(r sourcedRecord, routed map[string]string) {
	redirects := r.Type == "NS" || r.Type == "DNAME"
	if r.Name == "@" || !redirects && r.Type != "A" && r.Type != "AAAA" && r.Type != "CNAME" {
		return // package dnsserver checks the apex
	}
	if path, taken := routed[r.Name]; taken {
		c.doc.Report(r.problem(fmt.Sprintf("%q is routed by %s", r.Name, path), "choose another name or remove that entry"))
	}
	for i, n := range c.cfg.Zone.Names {
		if redirects && strings.HasSuffix(n.Name, "."+r.Name) {
			c.doc.Report(r.problem(fmt.Sprintf("this %s record hides %q, which is routed by %s", r.Type, n.Name, index("zone.names", i)), "remove one of them"))
		}
	}
}

// unquotedMailPolicy matches what remains of an SPF, DKIM or DMARC text without quotes: a zone file
// splits it at spaces and ends it at the first semicolon.
var unquotedMailPolicy = regexp.MustCompile(`^"v=(spf1" "[^ ]|(DKIM1|DMARC1)"$)`)

// warnOfLikelyMistakes warns of valid records that probably do not do what was intended.
func (c *checker) warnOfLikelyMistakes(z *Zone, all []sourcedRecord, routed map[string]string) {
	owners := map[string]string{} // maps each name to one of its record types; NS and DNAME take precedence
	for _, r := range all {
		if owners[r.Name] != "NS" && owners[r.Name] != "DNAME" {
			owners[r.Name] = r.Type
		}
	}
	// exists reports whether a name of several labels can have records. The loop below does not check names
	// of one label, because such a name may belong to a model.
	exists := func(name string) bool {
		found := owners[name] != "" || routed[name] != ""
		for _, above, more := strings.Cut(name, "."); more && !found; _, above, more = strings.Cut(above, ".") {
			found = owners["*."+above] != "" || owners[above] == "NS" || owners[above] == "DNAME" || core.ReservedLabel(above) != ""
		}
		return found
	}
	for _, r := range all {
		if strings.Contains(r.Target, ".") && !strings.HasSuffix(r.Target, ".") && !exists(r.Target) {
			c.onWarning(r.problem(fmt.Sprintf("the %s record points to %s.%s, which does not exist", r.Type, r.Target, z.Name),
				fmt.Sprintf("for a name in another domain, add the final dot: %q", r.Target+".")))
		}
		if r.Type == "TXT" && unquotedMailPolicy.MatchString(r.Data) {
			c.onWarning(r.problem(fmt.Sprintf("the TXT record is served as %s, which is not a valid mail policy", r.Data), "put the whole text in double quotes"))
		}
		if strings.HasPrefix(r.Name, acme.Label) && c.cfg.Director.DNS.UpdateKeysFile != "" {
			c.onWarning(r.problem(fmt.Sprintf("this record hides the challenges that ACME clients add at %s", r.Name), "remove it if that name is validated by dynamic updates"))
		}
	}
}
