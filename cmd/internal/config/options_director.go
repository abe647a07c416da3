package config

import (
	"fmt"
	"math"
	"net/netip"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/director/policy"
	"github.com/rhumb-lb/rhumb/director/redirect"
	"github.com/rhumb-lb/rhumb/director/shadow"
	"github.com/rhumb-lb/rhumb/director/zonerules"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
	"github.com/rhumb-lb/rhumb/dnsserver/rrl"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func (r Rate) options() rrl.Options {
	return rrl.Options{Data: r.Answers, Other: r.Denials, Slip: r.Slip}
}

// DirectorOptions reads the referenced files and returns the director's options. The caller sets
// the logger and registry. c.Director must not be nil.
func (c *Config) DirectorOptions(now time.Time) (node.Options, error) {
	d, o := c.Director, node.DefaultOptions()
	id, roots, err := c.identity(now)
	if err != nil {
		return o, err
	}
	if id.Cert.Role != fleet.RoleDirector {
		return o, fmt.Errorf("fleet.cert_file: the certificate belongs to the %s %q, not a director; issue one with rhumb keygen director NAME", id.Cert.Role, id.Cert.Name)
	}
	if o.Gossip, err = c.gossipOptions(id, roots); err != nil {
		return o, err
	}
	o.Gossip.Name = id.Cert.Name
	o.Gossip.ChangesFile = c.changesFile(d.StateFile, o.Gossip.Name)
	if o.Admin, err = c.adminOptions(); err != nil {
		return o, err
	}
	if o.RedirectTLS, err = listenerTLS("director.redirect.tls", d.Redirect.TLS, d.Redirect.ACME); err != nil {
		return o, err
	}
	if o.ProbeTLS, err = c.GatewayTrust(); err != nil {
		return o, fmt.Errorf("fleet.gateway_ca_file: %w", err)
	}
	if o.Geo, err = c.geoMap(); err != nil {
		return o, err
	}
	o.Correct, o.Subdivide, o.Rules = d.Geo.Correct, c.subdivider(), zoneRules(&c.Zone, d.Geo.Overrides)
	if networks := zonerules.Overrides(o.Rules); len(networks) > 0 {
		if _, err := o.Geo.WithOverrides(networks); err != nil {
			return o, fmt.Errorf("director.geo.overrides: %w", err)
		}
	}
	c.Zone.apply(&o)
	o.Zone.Static = append(o.Zone.Static, c.loaded.records...)
	if o.Zone.Keys, err = c.Zone.keys(); err != nil {
		return o, fmt.Errorf("zone.dnssec.key_dir: %w", err)
	}
	o.StateFile, o.TrustedProxies, o.ProxyProtocol = d.StateFile, c.TrustedProxies, c.ProxyProtocol
	o.Resolvers, o.Origins, o.PreferHTTP2 = d.Resolvers, c.CORSOrigins, c.PreferHTTP2
	o.Hold, o.Moves, o.Rollout, o.Journal, o.JournalSize = d.Hold, d.Moves, d.Rollout, d.Journal.Path, int64(d.Journal.Size)
	o.Shadow = d.Shadow.options()
	if err := d.DNS.apply(&o); err != nil {
		return o, err
	}
	d.Redirect.apply(&o)
	if len(d.Redirect.Addresses) == 0 && len(d.Redirect.Listen) > 0 {
		for _, ns := range c.Zone.NS { // by default, redirectors share the name servers' addresses
			o.RouteAddrs = append(o.RouteAddrs, ns.Addresses...)
			if len(ns.Addresses) == 0 {
				o.RouteHosts = append(o.RouteHosts, ns.host())
			}
		}
	}
	return o, nil
}

// ZoneOptions returns a director's options with only the zone and its rules, for which it reads no file.
func (c *Config) ZoneOptions() node.Options {
	o := node.Options{Rules: zoneRules(&c.Zone, nil)}
	c.Zone.apply(&o)
	o.Zone.Static = append(o.Zone.Static, c.loaded.records...)
	return o
}

// options returns the zone's name, serial and name servers as a dnsserver.Zone.
func (z *Zone) options() dnsserver.Zone {
	o := dnsserver.DefaultOptions().Zone
	o.Name, o.Serial = z.Name, z.Serial
	for _, ns := range z.NS {
		server := dnsserver.NameServer{Name: ns.host()}
		if !ns.Outside() { // the addresses of other names are served by their own zones
			server.Addrs = ns.Addresses
		}
		o.NS = append(o.NS, server)
	}
	return o
}

// Outside reports whether the name server's name is outside the zone. If it is, ns.Name is a full host name
// without the final dot; otherwise ns.Name is a single label.
func (ns NameServer) Outside() bool { return strings.Contains(ns.Name, ".") }

// host returns the name server's name as in a zone file.
func (ns NameServer) host() string {
	if ns.Outside() {
		return ns.Name + "."
	}
	return ns.Name
}

// apply puts the zone into a director's options.
func (z Zone) apply(o *node.Options) {
	o.Zone, o.TTL = z.options(), z.TTL
	for _, r := range z.Static {
		o.Zone.Static = append(o.Zone.Static, r.line())
	}
}

// line returns the record in zone file syntax.
func (r Record) line() string {
	if r.TTL == 0 {
		return fmt.Sprintf("%s IN %s %s", r.Name, r.Type, r.Value)
	}
	return fmt.Sprintf("%s %d IN %s %s", r.Name, int(r.TTL/time.Second), r.Type, r.Value)
}

// eachFamily expands wildcard addresses to one for IPv4 and one for IPv6, because each DNS socket
// serves a single family.
func eachFamily(listen []string) (out []string) {
	for _, at := range listen {
		if port, all := strings.CutPrefix(strings.TrimPrefix(at, "[::]"), ":"); all {
			out = append(out, "0.0.0.0:"+port, "[::]:"+port)
			continue
		}
		out = append(out, at)
	}
	return out
}

// apply puts the name server's settings into a director's options.
func (d DNS) apply(o *node.Options) (err error) {
	o.DNS, o.Why, o.Rate, o.Proxies = eachFamily(d.Listen), d.Why, d.Rate.options(), d.Proxies
	o.DNSOverTLS, o.DNSOverHTTPS, o.Tap = d.TLS, d.HTTPS, d.Tap
	if o.Cookies, err = readIfSet(d.CookieFile, readCookies); err != nil {
		return fmt.Errorf("director.dns.cookie_file: %w", err)
	}
	if o.UpdateKeys, err = readIfSet(d.UpdateKeysFile, readUpdateKeys); err != nil {
		return fmt.Errorf("director.dns.update_keys_file: %w", err)
	}
	return nil
}

// options returns the shadow mode options, which are zero if it is off.
func (s Shadow) options() shadow.Options {
	if s.Name == "" {
		return shadow.Options{}
	}
	o := shadow.Options{Name: s.Name, Host: s.Host, Every: s.Every, Regions: map[string][]netip.Addr{}}
	for _, at := range s.Servers {
		o.Servers = append(o.Servers, netip.MustParseAddrPort(at)) // already validated
	}
	for _, r := range s.Regions {
		o.Regions[r.Name] = append(o.Regions[r.Name], r.Addresses...)
	}
	return o
}

// apply puts the redirector's settings into a director's options.
func (r Redirect) apply(o *node.Options) {
	o.DisableTickets = !r.Tickets
	o.Redirect, o.Location = r.Listen, redirect.Location(r.Location)
	o.Scheme, o.Port, o.RouteAddrs = r.Scheme, uint16(r.Port), r.Addresses
}

// keys loads the zone's signing keys. It returns nil if DNSSEC is disabled.
func (z *Zone) keys() (*dnssec.Keys, error) {
	if z.DNSSEC.KeyDir == "" {
		return nil, nil
	}
	all, err := dnssec.Load(z.DNSSEC.KeyDir, z.Name, readSecret)
	if err != nil {
		return nil, err
	}
	return dnssec.NewKeys(all, dnsserver.DefaultOptions().Zone.TTL, z.DNSSEC.Withdraw)
}

// states returns the country subdivisions that policies list.
func (z *Zone) states() []core.CellID { return zonerules.States(zoneRules(z, nil)) }

func (z *Zone) policies() []policy.Policy {
	out := make([]policy.Policy, len(z.Policies))
	for i, p := range z.Policies {
		out[i] = p.policy()
	}
	return out
}

func (p *Policy) policy() policy.Policy {
	out := policy.Policy{Name: p.Name, Kind: policy.Kind(p.Kind), Standby: int64(math.Round(p.Standby * 1e6))}
	for _, to := range p.To {
		out.To = append(out.To, to.choice())
	}
	return out
}

func (to Choice) choice() policy.Choice {
	return policy.Choice{Region: core.RegionID(to.Region), Policy: to.Policy, Weight: to.Weight, Bias: to.Bias, Price: core.Micros(to.Price.Microseconds()), Places: to.Places}
}
