package loadgen

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

// resolver is a caching DNS resolver shared by several clients.
type resolver struct {
	crowd  *Generator
	spec   *simulations.Resolver
	place  *place
	prefix netip.Prefix
	down   atomic.Bool
	// server is the address of the real resolver, or the zero value if it is simulated.
	server netip.AddrPort

	mu      sync.Mutex
	entries map[entryKey]*entry
}

// entryKey identifies a cached answer by name and ECS scope.
type entryKey struct {
	name  string
	scope netip.Prefix
}

type entry struct {
	addrs     []netip.Addr
	got, ends time.Time
}

func newResolver(c *Generator, spec *simulations.Resolver, p *place, prefix netip.Prefix) *resolver {
	return &resolver{crowd: c, spec: spec, place: p, prefix: prefix, entries: map[entryKey]*entry{}}
}

var errResolve = errors.New("no name server answered")

// resolve looks up a model's name, or the zone's, for a client network.
func (r *resolver) resolve(ctx context.Context, network netip.Prefix, model core.ModelName) ([]netip.Addr, error) {
	if r.down.Load() {
		client.Pause(ctx, simulations.StubTimeout)
		return nil, errResolve
	}
	// All queries come from this machine, so the source address cannot locate a resolver. Each
	// query therefore carries an EDNS Client Subnet (ECS): the client's network if this kind of
	// resolver forwards it, and otherwise the resolver's own network.
	subnet := r.prefix
	if r.spec.ECS {
		subnet = network
	}
	name := r.crowd.opts.Zone
	if r.crowd.opts.Drill.Clients.SDK.Name != "zone" {
		name = fmt.Sprintf("%s.%s", model, name)
	}
	now := time.Now()
	if r.server.IsValid() {
		return r.relay(ctx, name, subnet)
	}
	e := r.find(name, subnet)
	if e != nil && now.Before(e.ends) {
		if r.spec.Refreshes(e.ends.Sub(now), e.ends.Sub(e.got)) {
			r.crowd.pending.Go(func() { _, _ = r.fetch(ctx, name, subnet) })
		}
		return e.addrs, nil
	}
	got, err := r.fetch(ctx, name, subnet)
	if err != nil && e != nil && now.Before(e.ends.Add(r.spec.Stale)) {
		return e.addrs, nil
	}
	return got, err
}

// TellsNetwork reports whether queries to a real resolver of this kind include an ECS subnet (the
// client's network or the resolver's own) to forward to the directors. Unbound disables prefetch
// and serve-stale when ECS is in use, so a non-ECS resolver that needs either feature gets no
// subnet, and directors locate it by its source address.
func TellsNetwork(kind *simulations.Resolver) bool {
	return kind.ECS || !kind.Prefetch && kind.Stale == 0
}

// relay sends the query to the real resolver.
func (r *resolver) relay(ctx context.Context, name string, subnet netip.Prefix) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, simulations.StubTimeout)
	defer cancel()
	q := dnstest.Query{Server: r.server, Name: name, Recurse: true, Dial: r.place.dial}
	if TellsNetwork(r.spec) {
		q.Subnet = subnet
	}
	reply, err := dnstest.Ask(ctx, q)
	if err == nil && len(reply.Addrs) == 0 {
		err = fmt.Errorf("resolve %s: %s response has no addresses", name, reply.Rcode)
	}
	return reply.Addrs, err
}

// find returns the cached answer with the narrowest matching scope, or nil.
func (r *resolver) find(name string, subnet netip.Prefix) *entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	for bits := core.UnitBits4; bits >= 0; bits-- {
		scope := netip.PrefixFrom(subnet.Addr(), bits).Masked()
		if e := r.entries[entryKey{name, scope}]; e != nil {
			return e
		}
	}
	return nil
}

// fetch queries the name servers in turn and caches the first answer.
func (r *resolver) fetch(ctx context.Context, name string, subnet netip.Prefix) ([]netip.Addr, error) {
	last := errResolve
	servers := simulations.Servers(r.place.servers, rand.IntN)
	for _, ns := range servers[:min(len(servers), simulations.LastServer)] {
		reply, err := r.query(ctx, r.crowd.opts.Directors[ns].DNS, name, subnet)
		if err != nil {
			last = err
			continue
		}
		if len(reply.Addrs) == 0 {
			return nil, fmt.Errorf("resolve %s: %s response has no addresses", name, reply.Rcode)
		}
		r.store(name, subnet, reply)
		return reply.Addrs, nil
	}
	return nil, last
}

func (r *resolver) query(ctx context.Context, at netip.AddrPort, name string, subnet netip.Prefix) (dnstest.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, simulations.NextServer)
	defer cancel()
	begun := time.Now()
	reply, err := dnstest.Ask(ctx, dnstest.Query{Server: at, Name: name, Subnet: subnet, Dial: r.place.dial})
	if err != nil {
		// A closed port fails at once. Wait out the rest of the timeout, so that a stopped name
		// server delays the resolver as long as an unreachable one would.
		client.Pause(ctx, simulations.NextServer-time.Since(begun))
	}
	return reply, err
}

// store caches an answer, applying the resolver's TTL limits.
func (r *resolver) store(name string, subnet netip.Prefix, reply dnstest.Reply) {
	scope := netip.PrefixFrom(subnet.Addr(), 0).Masked()
	if r.spec.ECS && reply.HasSubnet {
		scope = netip.PrefixFrom(subnet.Addr(), int(min(reply.Scope, core.UnitBits4))).Masked()
	}
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.entries[entryKey{name, scope}] = &entry{reply.Addrs, now, now.Add(r.spec.Keeps(reply.TTL))}
}
