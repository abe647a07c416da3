package config

import (
	"fmt"
	"iter"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/node/answers"
	"github.com/rhumb-lb/rhumb/director/policy"
	"github.com/rhumb-lb/rhumb/director/zonerules"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

// rules checks the routing settings of a name.
func (c *checker) rules(at string, z *Zone, n *ServiceName) {
	for i, id := range n.Only {
		if err := core.RegionID(id).Validate(); err != nil {
			c.fail(index(at+".only", i), err.Error(), "use the region name from its certificate")
		}
	}
	if err := core.CheckGeographies(n.Geographies); err != nil {
		c.failWith(at+".geographies", err, "")
	}
	if n.Answers != 0 || c.doc.Has(at+".answers") {
		between(c, at+".answers", n.Answers, 1, answers.MostPlaces)
	}
	if n.Policy == "" {
		return
	}
	if n.Answers > 1 {
		c.fail(at+".answers", fmt.Sprintf("lets clients pick any of %d regions, which defeats the policy %q", n.Answers, n.Policy), "remove it, or the policy")
	}
	if err := policy.Check(z.policies(), n.Policy); err != nil {
		c.fail(at+".policy", err.Error(), "fix zone.policies, or use another policy")
	}
}

// cnames checks and normalizes the other names of the routed hosts.
func (c *checker) cnames(z *Zone) {
	paths := map[string]string{z.Name: "zone.name"}
	for i, n := range z.Names {
		paths[n.Name+"."+z.Name] = index("zone.names", i)
	}
	for i, n := range z.Names {
		for j, host := range n.CNAMEs {
			at := index(index("zone.names", i)+".cnames", j)
			host = strings.ToLower(strings.TrimSuffix(host, "."))
			if address, err := netip.ParseAddr(host); err == nil {
				host = address.String()
			} else if !isName(host) {
				c.fail(at, fmt.Sprintf("%q is not a host name or an address", host), "write it in full and without a port, like llm.example.com")
			}
			if first, duplicate := paths[host]; duplicate {
				c.fail(at, fmt.Sprintf("%q is already the name of %s", host, first), "keep one")
			}
			paths[host] = at
			n.CNAMEs[j] = host
		}
	}
}

// policies checks each policy in isolation. checker.rules checks the references between policies.
func (c *checker) policies(z *Zone) {
	names := map[string]int{}
	for i, p := range z.Policies {
		at := index("zone.policies", i)
		if first, duplicate := names[p.Name]; duplicate {
			c.fail(at+".name", fmt.Sprintf("%q is already the name of %s", p.Name, index("zone.policies", first)), "keep one")
		}
		names[p.Name] = i
		if !labelShape().MatchString(p.Name) {
			c.fail(at+".name", fmt.Sprintf("%q is not a valid policy name", p.Name), "use at most 63 characters from a-z, 0-9 and inner hyphens")
		}
		c.oneOf(at+".kind", p.Kind, strict.Names[string](policy.Kinds)...)
		own := p.policy()
		if err := own.Check(); err != nil {
			c.fail(at+".standby", err.Error(), "see docs/routing.md#policies")
		}
		c.nonEmpty(at+".to", len(p.To), "list regions, or other policies: - {region: eu-west}")
		for j, to := range p.To {
			c.choice(index(at+".to", j), p.Kind, to)
		}
		if !z.usesPolicy(p.Name) {
			c.warn(at, fmt.Sprintf("no name uses the policy %q, so it has no effect", p.Name), fmt.Sprintf("add policy: %s to an entry of zone.names, such as \"@\" for the apex", p.Name))
		}
	}
}

// usesPolicy reports whether a routed name or another policy refers to the named policy.
func (z *Zone) usesPolicy(name string) bool {
	return slices.ContainsFunc(z.Names, func(n ServiceName) bool { return n.Policy == name }) ||
		slices.ContainsFunc(z.Policies, func(p Policy) bool {
			return slices.ContainsFunc(p.To, func(to Choice) bool { return to.Policy == name })
		})
}

// placeCode matches an ISO 3166 code of a country or subdivision, in any letter case.
var placeCode = regexp.MustCompile(`^[A-Za-z]{2}(-[a-z0-9]{1,3})?$`)

// normalizePlace gives codes and continents their usual letter case. Subdivision names, such as
// "IN-Goa", keep the spelling of the GeoIP database.
func normalizePlace(place string) string {
	switch {
	case placeCode.MatchString(place):
		return strings.ToUpper(place)
	case len(place) > 2 && place[2] == '-':
		return strings.ToUpper(place[:2]) + place[2:]
	default:
		return strings.ToLower(place)
	}
}

func (c *checker) choice(at, kind string, to Choice) {
	for i, place := range to.Places {
		to.Places[i] = normalizePlace(place)
	}
	x := to.choice()
	if err := x.Check(policy.Kind(kind)); err != nil {
		c.fail(at, err.Error(), "see docs/routing.md#policies")
	}
	if to.Region != "" {
		if err := x.Region.Validate(); err != nil {
			c.fail(at+".region", err.Error(), "use the region name from its certificate")
		}
	}
	for i, place := range to.Places {
		if err := policy.Place(place, c.ownCell); err != nil {
			c.fail(index(at+".places", i), err.Error(), "use one of these forms")
		} else if countryShape.MatchString(place) && !geo.HasCountry(place) {
			c.fail(index(at+".places", i), fmt.Sprintf("addresses in %s have no known location, so no client would match", place), "remove it, or give its networks a location and list them here")
		}
	}
}

// places yields the path and value of every location that a policy lists.
func (z *Zone) places() iter.Seq2[string, string] {
	return func(yield func(path, place string) bool) {
		for i, p := range z.Policies {
			for j, to := range p.To {
				for k, place := range to.Places {
					if !yield(index(index(index("zone.policies", i)+".to", j)+".places", k), place) {
						return
					}
				}
			}
		}
	}
}

// subdivisions checks that every country subdivision named in a policy is in parts, the list that
// the GeoIP database knows. Clients in an unknown subdivision would silently be routed elsewhere.
func (c *checker) subdivisions(database string, parts []core.CellID) {
	for at, place := range c.cfg.Zone.places() {
		if !zonerules.IsState(place) || slices.Contains(parts, core.CellID(place)) {
			continue
		}
		var available []string
		for _, part := range parts {
			if strings.HasPrefix(string(part), place[:3]) {
				available = append(available, string(part))
			}
		}
		if len(available) == 0 {
			c.fail(at, fmt.Sprintf("%s has no subdivisions for %s, so no client would match %s", database, place[:2], place), "set director.geo.file to a city database, or list the whole country")
			continue
		}
		slices.SortStableFunc(available, func(a, b string) int { return sharedPrefix(b, place) - sharedPrefix(a, place) })
		c.fail(at, fmt.Sprintf("%s has no networks in %s", database, place), "use a subdivision from the database, like "+strings.Join(available[:min(3, len(available))], ", "))
	}
}

// sharedPrefix returns how many leading bytes two places have in common, ignoring letter case and
// treating a space as a hyphen.
func sharedPrefix(a, b string) (n int) {
	fold := func(s string) string { return strings.ReplaceAll(strings.ToLower(s), " ", "-") }
	a, b = fold(a), fold(b)
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// ownCell reports whether place is a network that director.geo.overrides locates by coordinates or by cloud
// region, rather than by country. Such a network is a cell of its own, so policies may name it.
func (c *checker) ownCell(place string) bool {
	p, err := netip.ParsePrefix(place)
	return err == nil && c.cfg.Director != nil && slices.ContainsFunc(c.cfg.Director.Geo.Overrides, func(o Override) bool { return o.CIDR == p && o.Country == "" })
}
