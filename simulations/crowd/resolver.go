package crowd

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/client"
)

// resolver is a cache that some of the clients share.
type resolver struct {
	crowd *Crowd
	spec  *simulations.Resolver
	place *place
	unit  netip.Prefix
	out   atomic.Bool
	// server is the process that it is, not valid if it is played here.
	server netip.AddrPort

	mu      sync.Mutex
	entries map[entryKey]*entry
}

// entryKey is a name and the network for which its answer holds.
type entryKey struct {
	name  string
	scope netip.Prefix
}

type entry struct {
	addrs     []netip.Addr
	got, ends time.Time
}

func newResolver(c *Crowd, spec *simulations.Resolver, p *place, unit netip.Prefix) *resolver {
	return &resolver{crowd: c, spec: spec, place: p, unit: unit, entries: map[entryKey]*entry{}}
}

var errResolve = errors.New("no name server answered")

// resolve is a client's question for a model's name.
func (r *resolver) resolve(ctx context.Context, network netip.Prefix, model regions.ModelName) ([]netip.Addr, error) {
	if r.out.Load() {
		client.Pause(ctx, simulations.StubTimeout)
		return nil, errResolve
	}
	// A resolver that does not send its clients' networks is told from others by its own,
	// which goes as ECS, too: all of them ask from this machine.
	about := r.unit
	if r.spec.ECS {
		about = network
	}
	name, now := fmt.Sprintf("%s.%s", model, r.crowd.opts.Zone), time.Now()
	if r.server.IsValid() {
		return r.relay(ctx, name, about)
	}
	e := r.find(name, about)
	if e != nil && now.Before(e.ends) {
		if r.spec.Refreshes(e.ends.Sub(now), e.ends.Sub(e.got)) {
			r.crowd.asking.Go(func() { _, _ = r.fetch(ctx, name, about) })
		}
		return e.addrs, nil
	}
	got, err := r.fetch(ctx, name, about)
	if err != nil && e != nil && now.Before(e.ends.Add(r.spec.Stale)) {
		return e.addrs, nil
	}
	return got, err
}

// TellsNetwork reports that a resolver that is a process is told a network by those who ask
// it, and tells it on: its clients', or its own as above. One that fetches ahead or serves what
// has ended does so only without, and is known by the address that it asks from.
func TellsNetwork(kind *simulations.Resolver) bool {
	return kind.ECS || !kind.Prefetch && kind.Stale == 0
}

// relay asks the process that the resolver is.
func (r *resolver) relay(ctx context.Context, name string, about netip.Prefix) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, simulations.StubTimeout)
	defer cancel()
	q := dnstest.Query{Server: r.server, Name: name, Recurse: true, Dial: r.dial}
	if TellsNetwork(r.spec) {
		q.Subnet = about
	}
	reply, err := dnstest.Ask(ctx, q)
	if err == nil && len(reply.Addrs) == 0 {
		err = fmt.Errorf("resolve %s: %s response has no addresses", name, reply.Rcode)
	}
	return reply.Addrs, err
}

// dial connects from where the resolver and its clients are.
func (r *resolver) dial(ctx context.Context, network, address string) (net.Conn, error) {
	return r.crowd.opts.Dial(ctx, r.place.name, network, address)
}

// find looks an answer up, from the narrowest scope to the widest.
func (r *resolver) find(name string, about netip.Prefix) *entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	for bits := regions.UnitBits4; bits >= 0; bits-- {
		scope := netip.PrefixFrom(about.Addr(), bits).Masked()
		if e := r.entries[entryKey{name, scope}]; e != nil {
			return e
		}
	}
	return nil
}

// fetch asks the name servers.
func (r *resolver) fetch(ctx context.Context, name string, about netip.Prefix) ([]netip.Addr, error) {
	last := errResolve
	for i, ns := range simulations.Servers(r.place.servers, rand.IntN) {
		if i == simulations.LastServer {
			break
		}
		reply, err := r.ask(ctx, r.crowd.opts.Directors[ns].DNS, name, about)
		if err != nil {
			last = err
			continue
		}
		if len(reply.Addrs) == 0 {
			return nil, fmt.Errorf("resolve %s: %s response has no addresses", name, reply.Rcode)
		}
		r.keep(name, about, reply)
		return reply.Addrs, nil
	}
	return nil, last
}

func (r *resolver) ask(ctx context.Context, at netip.AddrPort, name string, about netip.Prefix) (dnstest.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, simulations.NextServer)
	defer cancel()
	begun := time.Now()
	reply, err := dnstest.Ask(ctx, dnstest.Query{Server: at, Name: name, Subnet: about, Dial: r.dial})
	if err != nil {
		// A resolver takes a port that is closed for a server that is silent.
		client.Pause(ctx, simulations.NextServer-time.Since(begun))
	}
	return reply, err
}

// keep puts an answer into the cache, as long as its kind does.
func (r *resolver) keep(name string, about netip.Prefix, reply dnstest.Reply) {
	var scope netip.Prefix
	if r.spec.ECS && reply.HasSubnet {
		scope = netip.PrefixFrom(about.Addr(), int(min(reply.Scope, regions.UnitBits4))).Masked()
	} else {
		scope = netip.PrefixFrom(about.Addr(), 0).Masked()
	}
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.entries[entryKey{name, scope}] = &entry{reply.Addrs, now, now.Add(r.spec.Keeps(reply.TTL))}
}
