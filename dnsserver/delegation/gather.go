package delegation

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
)

// hosts maps the names of name servers to their addresses.
type hosts map[string][]netip.Addr

func (h hosts) names() []string { return slices.Sorted(maps.Keys(h)) }

// add adds addresses to a host, keeping them sorted and unique.
func (h hosts) add(name string, addrs ...netip.Addr) {
	h[name] = append(h[name], addrs...)
	slices.SortFunc(h[name], netip.Addr.Compare)
	h[name] = slices.Compact(h[name])
}

// observations holds the responses collected from all servers.
type observations struct {
	zone      string
	parentErr error // error from looking up the parent's servers
	parents   []parent
	expected  hosts // configured name servers, or nil
	children  []child
	regions   []region
}

// parent holds the responses of one of the parent zone's name servers.
type parent struct {
	server string
	err    error
	found  hosts // the delegation; empty if the zone is not delegated
	other  []string
	ds     []*dns.DS
}

// child holds the responses of one of the zone's own name servers.
type child struct {
	name    string
	addr    netip.Addr
	err     error // over UDP
	tcpErr  error
	noRoute bool // this machine has no IPv6 route to addr
	rcode   int
	auth    bool
	serial  uint32
	found   hosts
	keys    keys

	addressErr error // of the query for the zone's own address
}

// keys is the DNSSEC state observed on one server.
type keys struct {
	all    []*dns.DNSKEY
	signed []*dns.DNSKEY // keys that currently sign the DNSKEY set
	wanted []*dns.DS     // DS records that the parent should have
	remove bool          // the CDS record requests removal of all DS records
	//  now is the time on the server's clock, derived from a signature that the server has just made.
	now time.Time
	err error // set if no valid NSEC proof was returned
}

// gather queries the parent's servers, the zone's servers and the regions, each group concurrently.
func (cl *dnsClient) gather(ctx context.Context, o *Options) *observations {
	obs := &observations{zone: o.Zone}
	if len(o.Servers) > 0 {
		obs.expected = hosts{}
		for _, s := range o.Servers {
			obs.expected.add(dns.CanonicalName(s.Name), s.Addrs...)
		}
	}
	cl.gatherParents(ctx, o, obs)
	targets := hosts{}
	for name, addrs := range obs.expected {
		targets.add(name, addrs...)
	}
	for i := range obs.parents {
		for name, addrs := range obs.parents[i].found {
			targets.add(name, addrs...)
		}
	}
	for _, name := range targets.names() {
		if len(targets[name]) == 0 && !dns.IsSubDomain(o.Zone, name) {
			addrs, _ := cl.addresses(ctx, name) // a server that does not resolve is not queried
			targets.add(name, addrs...)
		}
	}
	cl.gatherChildren(ctx, targets, obs)
	moved := hosts{} // the zone may have other addresses for the same servers
	for name, addrs := range obs.wanted() {
		if len(targets[name]) > 0 {
			moved.add(name, slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool { return slices.Contains(targets[name], a) })...)
		}
	}
	cl.gatherChildren(ctx, moved, obs)
	obs.regions = cl.gatherRegions(ctx, o, obs)
	return obs
}

// gatherChildren queries further servers of the zone at each of their addresses.
func (cl *dnsClient) gatherChildren(ctx context.Context, targets hosts, obs *observations) {
	var added []child
	for _, name := range targets.names() {
		for _, addr := range targets[name] {
			added = append(added, child{name: name, addr: addr})
		}
	}
	var all sync.WaitGroup
	for i, c := range added {
		all.Go(func() { added[i] = cl.queryChild(ctx, obs.zone, c.name, c.addr) })
	}
	all.Wait()
	obs.children = append(obs.children, added...)
}

// gatherParents queries each parent server at one address. Failing to resolve one does not affect
// the others.
func (cl *dnsClient) gatherParents(ctx context.Context, o *Options, obs *observations) {
	var all sync.WaitGroup
	if len(o.Parents) > 0 {
		obs.parents = make([]parent, len(o.Parents))
		for i, at := range o.Parents {
			all.Go(func() { obs.parents[i] = cl.queryParent(ctx, o.Zone, at.String(), at) })
		}
		all.Wait()
		return
	}
	var names []string
	names, obs.parentErr = cl.parents(ctx, o.Zone)
	obs.parents = make([]parent, len(names))
	for i, name := range names {
		all.Go(func() {
			addrs, err := cl.addresses(ctx, name)
			if len(addrs) == 0 {
				obs.parents[i] = parent{server: bare(name), err: cmp.Or(err, errors.New("host name has no address"))}
				return
			}
			obs.parents[i] = cl.queryParent(ctx, o.Zone, bare(name), netip.AddrPortFrom(addrs[0], dnsPort))
		})
	}
	all.Wait()
}

func (cl *dnsClient) queryParent(ctx context.Context, zone, subject string, at netip.AddrPort) parent {
	p := parent{server: subject, found: hosts{}}
	reply, err := cl.query(ctx, at, question{name: zone, qtype: dns.TypeNS})
	if err != nil {
		p.err = err
		return p
	}
	p.found = delegated(zone, reply)
	if ds, err := cl.query(ctx, at, question{name: zone, qtype: dns.TypeDS}); err == nil {
		for _, rr := range recordsOfType(ds.Answer, dns.TypeDS) {
			p.ds = append(p.ds, rr.(*dns.DS))
		}
	} else {
		p.err = err
	}
	if len(p.found) == 0 && p.err == nil {
		for _, qtype := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeCNAME} {
			if reply, err := cl.query(ctx, at, question{name: zone, qtype: qtype}); err == nil && len(reply.Answer) > 0 {
				p.other = append(p.other, line(reply.Answer[0]))
			}
		}
	}
	return p
}

// delegated extracts a zone's name servers and their glue addresses from a reply.
func delegated(zone string, reply *dns.Msg) hosts {
	out := hosts{}
	for _, rr := range recordsOfType(slices.Concat(reply.Answer, reply.Ns), dns.TypeNS) {
		if dns.CanonicalName(rr.Header().Name) == zone {
			out.add(dns.CanonicalName(rr.(*dns.NS).Ns))
		}
	}
	for _, rr := range reply.Extra {
		if name := dns.CanonicalName(rr.Header().Name); slices.Contains(out.names(), name) {
			out.add(name, addrsOf([]dns.RR{rr})...)
		}
	}
	return out
}

// queryChild queries one of the zone's servers at one address.
func (cl *dnsClient) queryChild(ctx context.Context, zone, name string, addr netip.Addr) child {
	c, at := child{name: name, addr: addr}, netip.AddrPortFrom(addr, dnsPort)
	reply, err := cl.query(ctx, at, question{name: zone, qtype: dns.TypeSOA})
	_, c.tcpErr = cl.query(ctx, at, question{name: zone, qtype: dns.TypeSOA, tcp: true})
	if c.err = err; err != nil {
		c.noRoute = addr.Is6() && (errors.Is(err, syscall.ENETUNREACH) || errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EHOSTUNREACH))
		return c
	}
	c.rcode, c.auth = reply.Rcode, reply.Authoritative
	for _, rr := range recordsOfType(reply.Answer, dns.TypeSOA) {
		c.serial = rr.(*dns.SOA).Serial
	}
	if !c.auth || c.rcode != dns.RcodeSuccess {
		return c
	}
	reply, c.addressErr = cl.query(ctx, at, question{name: zone, qtype: dns.TypeA})
	if c.addressErr == nil && reply.Rcode != dns.RcodeSuccess {
		c.addressErr = errors.New(dns.RcodeToString[reply.Rcode])
	}
	if c.found, c.err = cl.fetchNameServers(ctx, zone, at); c.err == nil {
		c.keys, c.err = cl.fetchKeys(ctx, zone, at)
	}
	return c
}

// fetchNameServers fetches the NS set and the addresses of in-zone name servers from one server.
func (cl *dnsClient) fetchNameServers(ctx context.Context, zone string, at netip.AddrPort) (hosts, error) {
	reply, err := cl.query(ctx, at, question{name: zone, qtype: dns.TypeNS})
	if err != nil {
		return nil, err
	}
	found := delegated(zone, reply)
	for _, name := range found.names() {
		for _, qtype := range []uint16{dns.TypeA, dns.TypeAAAA} {
			if !dns.IsSubDomain(zone, name) {
				continue
			}
			if reply, err = cl.query(ctx, at, question{name: name, qtype: qtype}); err != nil {
				return nil, err
			}
			found.add(name, addrsOf(reply.Answer)...)
		}
	}
	return found, nil
}

// fetchKeys fetches the zone's keys and the NSEC proof for a random name. That proof must be freshly
// signed, which reveals the server's clock.
func (cl *dnsClient) fetchKeys(ctx context.Context, zone string, at netip.AddrPort) (k keys, err error) {
	reply, err := cl.query(ctx, at, question{name: zone, qtype: dns.TypeDNSKEY})
	if err != nil {
		return k, err
	}
	set := recordsOfType(reply.Answer, dns.TypeDNSKEY)
	for _, rr := range set {
		k.all = append(k.all, rr.(*dns.DNSKEY))
	}
	if len(k.all) == 0 {
		return k, nil
	}
	for _, key := range k.all {
		if slices.ContainsFunc(recordsOfType(reply.Answer, dns.TypeRRSIG), func(rr dns.RR) bool { return rr.(*dns.RRSIG).Verify(key, set) == nil }) {
			k.signed = append(k.signed, key)
		}
	}
	if reply, err = cl.query(ctx, at, question{name: zone, qtype: dns.TypeCDS}); err != nil {
		return k, err
	}
	for _, rr := range recordsOfType(reply.Answer, dns.TypeCDS) {
		ds := rr.(*dns.CDS).DS
		ds.Hdr.Rrtype = dns.TypeDS
		k.wanted, k.remove = append(k.wanted, &ds), k.remove || ds.Algorithm == 0
	}
	reply, err = cl.query(ctx, at, question{name: strings.ToLower(rand.Text()) + "." + zone, qtype: dns.TypeA})
	if err != nil {
		return k, err
	}
	if len(k.wanted) == 0 { // no CDS records
		for _, key := range k.signed {
			k.wanted = append(k.wanted, key.ToDS(dns.SHA256))
		}
	}
	proof := recordsOfType(reply.Ns, dns.TypeNSEC)
	k.err = errors.New("returned no signed proof (NSEC) that a name does not exist")
	for _, rr := range recordsOfType(reply.Ns, dns.TypeRRSIG) {
		sig := rr.(*dns.RRSIG)
		for _, key := range k.all {
			if sig.TypeCovered == dns.TypeNSEC && sig.Verify(key, proof) == nil {
				k.now, k.err = dnssec.Made(sig), nil
			}
		}
	}
	return k, nil
}

// line formats a record with single spaces between fields.
func line(rr dns.RR) string { return strings.Join(strings.Fields(rr.String()), " ") }
