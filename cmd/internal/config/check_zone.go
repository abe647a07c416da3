package config

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// maxTTL is the highest TTL of routed answers. Above it, cached answers delay failover.
const maxTTL = 60 * time.Second

// hostLabel checks a user-defined label in the zone.
func (c *checker) hostLabel(path, label string) bool {
	if !labelShape().MatchString(label) {
		c.fail(path, fmt.Sprintf("%q is not a lower-case DNS label", label), "use at most 63 characters from a-z, 0-9 and inner hyphens")
		return false
	}
	if use := core.ReservedLabel(label); use != "" {
		c.fail(path, fmt.Sprintf("%q is reserved for %s", label, use), "choose another name")
		return false
	}
	return true
}

// hostName checks a routed name of one or more labels.
func (c *checker) hostName(path, name string) bool {
	zone, top := c.cfg.Zone.Name, name[strings.LastIndex(name, ".")+1:]
	switch {
	case top == name:
	case !isName(name) || len(name+"."+zone) > maxNameLength:
		c.fail(path, fmt.Sprintf("%q is not a name below the zone", name), "use dot-separated labels of a-z, 0-9 and inner hyphens")
		return false
	case strings.HasSuffix("."+name, "."+zone):
		c.fail(path, fmt.Sprintf("%q would be served as %[1]s.%s", name, zone), fmt.Sprintf("write %q", c.cfg.Zone.relative(name+".")))
		return false
	}
	return c.hostLabel(path, top)
}

// relative converts a name that ends in the zone's name and a dot to one relative to the zone. It
// returns other names unchanged.
func (z *Zone) relative(name string) string {
	if name == z.Name+"." {
		return "@"
	}
	return strings.TrimSuffix(name, "."+z.Name+".")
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
	between(c, "zone.ttl", z.TTL, 0, maxTTL)
	if c.cfg.Director == nil {
		return
	}
	if z.Serial == 0 {
		c.fail("zone.serial", "is missing", "start at 1 and increase it with every zone change, using the same value on all directors")
	}
	c.nameServers(z)
	c.policies(z)
	c.records(z, c.serviceNames(z))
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
		c.failWith(path, err, "use a readable directory with keys from rhumb keygen dnssec "+z.Name)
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
	for i := range z.NS {
		ns, at := &z.NS[i], index("zone.ns", i)
		name, inside := strings.CutSuffix(strings.TrimSuffix(ns.Name, "."), "."+z.Name)
		ns.Name, inside = name, inside || !strings.Contains(name, ".")
		_, notIP := netip.ParseAddr(name)
		switch first, duplicate := seen[name]; {
		case inside && !core.NameServerLabel(name), !isName(name), name == z.Name, notIP == nil:
			c.fail(at+".name", fmt.Sprintf("%q is not a valid name server", name), "write ns1, ns2, … or the full name of a host outside the zone")
		case duplicate:
			c.fail(at+".name", fmt.Sprintf("%q is already the name of %s", name, index("zone.ns", first)), "give each name server its own name")
		}
		seen[name] = i
		if inside {
			c.nonEmpty(at+".addresses", len(ns.Addresses), "list the addresses at which this director answers")
		}
		c.addresses(at+".addresses", ns.Addresses)
	}
}

// serviceNames checks the routed hosts and returns the path of each name.
func (c *checker) serviceNames(z *Zone) map[string]string {
	paths := map[string]string{}
	for i := range z.Names {
		n, at := &z.Names[i], index("zone.names", i)
		n.Name = z.relative(n.Name)
		c.rules(at, z, n)
		if n.Name != "@" && !c.hostName(at+".name", n.Name) {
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
	c.cnames(z)
	return paths
}
