package config

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/regions"
)

// Bounds of the TTL of routed answers. Below 5 s caching is ineffective and many resolvers round
// up; above 60 s cached answers delay failover.
const (
	minTTL = 5 * time.Second
	maxTTL = 60 * time.Second
	// maxStaticTTL is a day. A longer TTL saves few queries and prolongs mistakes.
	maxStaticTTL = 24 * time.Hour
)

// hostLabel checks a user-defined label in the zone.
func (c *checker) hostLabel(path, label string) bool {
	if !labelShape.MatchString(label) {
		c.fail(path, fmt.Sprintf("%q is not a lower-case DNS label", label), "use at most 63 characters from a-z, 0-9 and inner hyphens")
		return false
	}
	if use := regions.ReservedLabel(label); use != "" {
		c.fail(path, fmt.Sprintf("%q is reserved for %s", label, use), "choose another name")
		return false
	}
	return true
}

// zone checks the zone section, which is optional for agents.
func (c *checker) zone(z *Zone) {
	if c.cfg.Director == nil && !c.doc.Has("zone") {
		return
	}
	z.Name = strings.ToLower(strings.TrimSuffix(z.Name, "."))
	switch {
	case z.Name == "":
		c.fail("zone.name", "is missing", "write the domain that is delegated to the directors, like inference.example.com")
	case !isName(z.Name):
		c.fail("zone.name", fmt.Sprintf("%q is not a domain name", z.Name), "write it like inference.example.com")
	}
	between(c, "zone.ttl", z.TTL, minTTL, maxTTL)
	if c.cfg.Director == nil {
		return
	}
	if z.Serial == 0 {
		c.fail("zone.serial", "is missing", "start at 1 and increase it with every zone change, using the same value on all directors")
	}
	c.nameServers(z)
	c.policies(z)
	names := c.serviceNames(z)
	c.static(z, names)
	switch d := &z.DNSSEC; {
	case d.KeyDir != "":
		d.KeyDir = c.resolvePath(d.KeyDir)
	case d.Withdraw:
		c.fail("zone.dnssec.withdraw", "is set, but the zone has no keys", "keep zone.dnssec.key_dir set until the parent has removed its DS records")
	}
}

// dnssecKeys loads the zone's signing keys and warns if they are about to become inactive.
func (c *checker) dnssecKeys(z *Zone) {
	const path = "zone.dnssec.key_dir"
	if z.DNSSEC.KeyDir == "" || !isName(z.Name) {
		return
	}
	keys, err := z.keys()
	if err != nil {
		what, remedy, ok := strings.Cut(err.Error(), "; ")
		if !ok {
			remedy = "use a readable directory with keys from rhumb keygen dnssec " + z.Name
		}
		c.fail(path, what, remedy)
		return
	}
	switch end := keys.Ends(c.now); {
	case end.IsZero():
	case end.Equal(c.now):
		c.warn(path, "no key is active according to its timing metadata, so an inactive key is signing", "create a successor: rhumb keygen dnssec "+z.Name)
	case end.Sub(c.now) < expiryWarning:
		c.warn(path, fmt.Sprintf("no key will be active after %s", end.UTC().Format("2006-01-02 15:04 MST")), "create a successor: rhumb keygen dnssec "+z.Name)
	}
}

func (c *checker) nameServers(z *Zone) {
	c.nonEmpty("zone.ns", len(z.NS), "list the zone's name servers: - {name: ns1, addresses: [192.0.2.1]}")
	seen := map[string]int{}
	for i, ns := range z.NS {
		at := index("zone.ns", i)
		if !regions.NameServerLabel(ns.Name) {
			c.fail(at+".name", fmt.Sprintf("%q is not a valid name server label", ns.Name), "number them ns1, ns2, …")
		} else if first, duplicate := seen[ns.Name]; duplicate {
			c.fail(at+".name", fmt.Sprintf("%q is already the name of %s", ns.Name, index("zone.ns", first)), "number them ns1, ns2, …")
		}
		seen[ns.Name] = i
		c.nonEmpty(at+".addresses", len(ns.Addresses), "list the addresses at which this director answers")
		c.addresses(at+".addresses", ns.Addresses)
	}
}

// serviceNames checks the routed hosts and returns the path of each label.
func (c *checker) serviceNames(z *Zone) map[string]string {
	paths := map[string]string{}
	for i, n := range z.Names {
		at := index("zone.names", i)
		c.rules(at, z, &n)
		if n.Name != "@" && !c.hostLabel(at+".name", n.Name) {
			continue
		}
		if first, duplicate := paths[n.Name]; duplicate {
			c.fail(at+".name", fmt.Sprintf("%q is already the name of %s", n.Name, first), "keep one")
			continue
		}
		paths[n.Name] = at
		if n.Model != "" {
			c.modelName(at+".model", n.Model)
		}
	}
	return paths
}

// staticTypes lists the types allowed in static records. The server manages the others.
var staticTypes = []string{"A", "AAAA", "CAA", "CNAME", "MX", "SRV", "TXT"}

// static checks the static records; names are the routed hosts.
func (c *checker) static(z *Zone, names map[string]string) {
	first := map[string]int{} // index of the first record with each name
	type record struct{ owner, value string }
	seen := map[record]int{}
	for i, r := range z.Static {
		at := index("zone.static", i)
		c.oneOf(at+".type", r.Type, staticTypes...)
		key := record{r.Name, c.recordValue(at+".value", z, r)}
		c.recordName(at+".name", r, names)
		if r.TTL != 0 || c.doc.Has(at+".ttl") {
			between(c, at+".ttl", r.TTL, minTTL, maxStaticTTL)
		}
		if j, duplicate := seen[key]; duplicate && key.value != "" {
			c.fail(at, "is the same record as "+index("zone.static", j), "remove one")
			continue
		}
		seen[key] = i
		other, shared := first[r.Name]
		if !shared {
			first[r.Name] = i
			continue
		}
		// RFC 1034 section 3.6.2: a name with a CNAME has nothing else.
		if was := z.Static[other].Type; r.Type == "CNAME" || was == "CNAME" {
			c.fail(at+".name", fmt.Sprintf("%q has a %s here and a %s as %s, but a name with a CNAME can have no other record", r.Name, r.Type, was, index("zone.static", other)),
				"remove the CNAME or the other record")
		}
	}
}

// recordLabel is a label of a record's name; underscores are for names such as
// _acme-challenge.
var recordLabel = regexp.MustCompile(`^[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$`)

func (c *checker) recordName(path string, r Record, names map[string]string) {
	labels := strings.Split(r.Name, ".")
	top := labels[len(labels)-1]
	routed := r.Type == "A" || r.Type == "AAAA" || r.Type == "CNAME"
	switch taken, isTaken := names[r.Name]; {
	case r.Name == "@":
		if routed {
			c.fail(path, "the zone apex is routed and cannot have a static "+r.Type, "choose a name below the zone")
		}
		return
	case regions.ReservedLabel(top) != "":
		c.fail(path, fmt.Sprintf("%q is reserved for %s", top, regions.ReservedLabel(top)), "choose another name")
		return
	case isTaken && routed:
		c.fail(path, fmt.Sprintf("%q is routed by %s", r.Name, taken), "choose another name or remove that entry")
		return
	}
	for i, label := range labels {
		if !recordLabel.MatchString(label) && (i > 0 || label != "*") {
			c.fail(path, fmt.Sprintf("%q is not a name below the zone", r.Name), "use dot-separated lower-case labels, with a leading \"*\" for a wildcard, or \"@\" for the zone apex")
			return
		}
	}
}

// recordValue checks a record's value. It returns the type and value in canonical form, or "" if
// the value is invalid.
func (c *checker) recordValue(path string, z *Zone, r Record) string {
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
	case isName(z.Name) && slices.Contains(staticTypes, r.Type):
		// recordName checks the name.
		value, err := dnsserver.CheckStatic(z.Name, Record{Name: "@", Type: r.Type, Value: r.Value}.line())
		if err != nil {
			c.fail(path, fmt.Sprintf("%q is not a valid %s value: %v", r.Value, r.Type, err), "write it as in a zone file")
		}
		return value
	}
	return ""
}
