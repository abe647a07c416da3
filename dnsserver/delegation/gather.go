package delegation

import (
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

// hosts are name servers with their addresses.
type hosts map[string][]netip.Addr

func (h hosts) names() []string { return slices.Sorted(maps.Keys(h)) }

// add notes an address once.
func (h hosts) add(name string, addrs ...netip.Addr) {
	h[name] = append(h[name], addrs...)
	slices.SortFunc(h[name], netip.Addr.Compare)
	h[name] = slices.Compact(h[name])
}

// heard is all that was heard.
type heard struct {
	zone      string
	parent    string // the zone above
	parentErr error  // why its servers were not found
	parents   []parent
	expected  hosts // by the configuration; nil without one
	children  []child
	regions   []region
}

// parent is what a name server of the zone above says of the zone.
type parent struct {
	who   string
	err   error
	rcode int
	found hosts // the delegation; empty for none
	other []string
	ds    []*dns.DS
}

// child is what one of the zone's own name servers says.
type child struct {
	name   string
	addr   netip.Addr
	err    error // over UDP
	tcpErr error
	away   bool // this machine has no way to such addresses
	rcode  int
	auth   bool
	serial uint32
	found  hosts
	keys   keys
}

// keys are the zone's keys as one of its servers has them.
type keys struct {
	all    []*dns.DNSKEY
	signed []*dns.DNSKEY // those by which the set of them is signed now
	wanted []*dns.DS     // that the zone asks the parent for
	remove bool          // it asks for none
	now    time.Time     // by the server's clock
	err    error         // of its signatures
}

// gather asks everybody, side by side.
func (a *asker) gather(ctx context.Context, o *Options) *heard {
	h := &heard{zone: o.Zone}
	if len(o.Servers) > 0 {
		h.expected = hosts{}
		for _, s := range o.Servers {
			h.expected.add(dns.CanonicalName(s.Name), s.Addrs...)
		}
	}
	a.gatherParents(ctx, o, h)
	ask := hosts{}
	for name, addrs := range h.expected {
		ask.add(name, addrs...)
	}
	for i := range h.parents {
		for name, addrs := range h.parents[i].found {
			ask.add(name, addrs...)
		}
	}
	var all sync.WaitGroup
	var mu sync.Mutex
	for _, name := range ask.names() {
		if len(ask[name]) == 0 && !dns.IsSubDomain(o.Zone, name) {
			ask[name], _ = a.addresses(ctx, name) // none is a finding
		}
		for _, addr := range ask[name] {
			all.Go(func() {
				c := a.child(ctx, o.Zone, name, addr)
				mu.Lock()
				defer mu.Unlock()
				h.children = append(h.children, c)
			})
		}
	}
	all.Wait()
	slices.SortFunc(h.children, func(x, y child) int {
		if x.name != y.name {
			return strings.Compare(x.name, y.name)
		}
		return x.addr.Compare(y.addr)
	})
	h.regions = a.gatherRegions(ctx, o, h)
	return h
}

// gatherParents asks the parent's servers, each at one address. One whose name leads nowhere keeps
// nobody from asking the others.
func (a *asker) gatherParents(ctx context.Context, o *Options, h *heard) {
	var all sync.WaitGroup
	if len(o.Parents) > 0 {
		h.parents = make([]parent, len(o.Parents))
		for i, at := range o.Parents {
			all.Go(func() { h.parents[i] = a.parentAt(ctx, o.Zone, at.String(), at) })
		}
		all.Wait()
		return
	}
	var names []string
	h.parent, names, h.parentErr = a.parents(ctx, o.Zone)
	h.parents = make([]parent, len(names))
	for i, name := range names {
		all.Go(func() {
			addrs, err := a.addresses(ctx, name)
			switch {
			case len(addrs) > 0:
				h.parents[i] = a.parentAt(ctx, o.Zone, bare(name), netip.AddrPortFrom(addrs[0], dnsPort))
				return
			case err == nil:
				err = errors.New("host name has no address")
			}
			h.parents[i] = parent{who: bare(name), err: err, found: hosts{}}
		})
	}
	all.Wait()
}

func (a *asker) parentAt(ctx context.Context, zone, who string, at netip.AddrPort) parent {
	p := parent{who: who, found: hosts{}}
	reply, err := a.ask(ctx, at, question{name: zone, qtype: dns.TypeNS})
	if err != nil {
		p.err = err
		return p
	}
	p.rcode, p.found = reply.Rcode, delegated(zone, reply)
	if ds, err := a.ask(ctx, at, question{name: zone, qtype: dns.TypeDS}); err == nil {
		for _, rr := range pick(ds.Answer, dns.TypeDS) {
			p.ds = append(p.ds, rr.(*dns.DS))
		}
	} else {
		p.err = err
	}
	if len(p.found) == 0 && p.err == nil {
		for _, qtype := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeCNAME} {
			if reply, err := a.ask(ctx, at, question{name: zone, qtype: qtype}); err == nil && len(reply.Answer) > 0 {
				p.other = append(p.other, line(reply.Answer[0]))
			}
		}
	}
	return p
}

// delegated are the name servers that a reply gives for a zone, with the addresses beside them.
func delegated(zone string, reply *dns.Msg) hosts {
	out := hosts{}
	for _, rr := range pick(slices.Concat(reply.Answer, reply.Ns), dns.TypeNS) {
		if dns.CanonicalName(rr.Header().Name) == zone {
			out.add(dns.CanonicalName(rr.(*dns.NS).Ns))
		}
	}
	for _, rr := range reply.Extra {
		if name := dns.CanonicalName(rr.Header().Name); out[name] != nil || slices.Contains(out.names(), name) {
			out.add(name, addrsOf([]dns.RR{rr})...)
		}
	}
	return out
}

// child asks one of the zone's servers at one address.
func (a *asker) child(ctx context.Context, zone, name string, addr netip.Addr) child {
	c, at := child{name: name, addr: addr}, netip.AddrPortFrom(addr, dnsPort)
	reply, err := a.ask(ctx, at, question{name: zone, qtype: dns.TypeSOA})
	_, c.tcpErr = a.ask(ctx, at, question{name: zone, qtype: dns.TypeSOA, tcp: true})
	if c.err = err; err != nil {
		c.away = addr.Is6() && (errors.Is(err, syscall.ENETUNREACH) || errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EHOSTUNREACH))
		return c
	}
	c.rcode, c.auth = reply.Rcode, reply.Authoritative
	for _, rr := range pick(reply.Answer, dns.TypeSOA) {
		c.serial = rr.(*dns.SOA).Serial
	}
	if !c.auth || c.rcode != dns.RcodeSuccess {
		return c
	}
	if c.found, c.err = a.servers(ctx, zone, at); c.err == nil {
		c.keys, c.err = a.keys(ctx, zone, at)
	}
	return c
}

// servers asks one of the zone's servers for all of them, and for the addresses of those in the zone.
func (a *asker) servers(ctx context.Context, zone string, at netip.AddrPort) (hosts, error) {
	reply, err := a.ask(ctx, at, question{name: zone, qtype: dns.TypeNS})
	if err != nil {
		return nil, err
	}
	found := delegated(zone, reply)
	for _, name := range found.names() {
		for _, qtype := range []uint16{dns.TypeA, dns.TypeAAAA} {
			if !dns.IsSubDomain(zone, name) {
				continue
			}
			if reply, err = a.ask(ctx, at, question{name: name, qtype: qtype}); err != nil {
				return nil, err
			}
			found.add(name, addrsOf(reply.Answer)...)
		}
	}
	return found, nil
}

// keys asks for the zone's keys, and for a proof that was never asked for: it is signed now, which
// tells the server's time.
func (a *asker) keys(ctx context.Context, zone string, at netip.AddrPort) (k keys, err error) {
	reply, err := a.ask(ctx, at, question{name: zone, qtype: dns.TypeDNSKEY})
	if err != nil {
		return k, err
	}
	set := pick(reply.Answer, dns.TypeDNSKEY)
	for _, rr := range set {
		k.all = append(k.all, rr.(*dns.DNSKEY))
	}
	if len(k.all) == 0 {
		return k, nil
	}
	for _, key := range k.all {
		if slices.ContainsFunc(pick(reply.Answer, dns.TypeRRSIG), func(rr dns.RR) bool { return rr.(*dns.RRSIG).Verify(key, set) == nil }) {
			k.signed = append(k.signed, key)
		}
	}
	if reply, err = a.ask(ctx, at, question{name: zone, qtype: dns.TypeCDS}); err != nil {
		return k, err
	}
	for _, rr := range pick(reply.Answer, dns.TypeCDS) {
		ds := rr.(*dns.CDS).DS
		ds.Hdr.Rrtype = dns.TypeDS
		k.wanted, k.remove = append(k.wanted, &ds), k.remove || ds.Algorithm == 0
	}
	reply, err = a.ask(ctx, at, question{name: strings.ToLower(rand.Text()) + "." + zone, qtype: dns.TypeA})
	if err != nil {
		return k, err
	}
	if len(k.wanted) == 0 { // the zone does not say
		for _, key := range k.signed {
			k.wanted = append(k.wanted, key.ToDS(dns.SHA256))
		}
	}
	proof := pick(reply.Ns, dns.TypeNSEC)
	k.err = errors.New("returned no signed proof of nonexistence")
	for _, rr := range pick(reply.Ns, dns.TypeRRSIG) {
		sig := rr.(*dns.RRSIG)
		for _, key := range k.all {
			if sig.TypeCovered == dns.TypeNSEC && sig.Verify(key, proof) == nil {
				k.now, k.err = dnssec.Made(sig), nil
			}
		}
	}
	return k, nil
}

// line is a record with single spaces.
func line(rr dns.RR) string { return strings.Join(strings.Fields(rr.String()), " ") }
