package engine

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/simulations"
)

// cache is one caching DNS resolver.
type cache struct {
	spec    *simulations.Resolver
	kind    int
	cell    int
	prefix  uint32 // first three bytes of the resolver's own address
	down    bool   // the resolver is unreachable
	entries map[entryKey]*entry
	// timedOut holds the name servers that have not answered since a query timed out, and when that was.
	timedOut map[int]time.Duration
}

// entryKey identifies a cached answer by name and, for ECS resolvers, by scope.
type entryKey struct {
	name  serviceName
	scope netip.Prefix // the zero value covers all clients
}

// entry is a cached answer.
type entry struct {
	Answer
	got, ends time.Duration
}

// resolverUnits is the first /24 used for resolvers, above all client prefixes.
const resolverUnits = 224 << 16

func newCache(spec *simulations.Resolver, kind, cell int, n uint32) *cache {
	return &cache{spec: spec, kind: kind, cell: cell, prefix: resolverUnits + n%(31<<16), entries: map[entryKey]*entry{}, timedOut: map[int]time.Duration{}}
}

// stubRTT is the RTT from a client to its resolver, in the same city or at a nearby anycast
// site.
const stubRTT = 10 * time.Millisecond

// resolve looks up a name through the client's resolver. It returns the answer, the
// time taken and whether the lookup succeeded.
func (w *World) resolve(c *client, name serviceName) (Answer, time.Duration, bool) {
	r := w.population.caches[c.cache]
	if r.down {
		return Answer{}, simulations.StubTimeout, false
	}
	now := w.clock.Now()
	e := r.find(w, c, name)
	if e != nil && now < e.ends {
		if r.spec.Refreshes(e.ends-now, e.ends-e.got) {
			_, _, _ = w.fetch(r, c, name)
		}
		return e.Answer, stubRTT, true
	}
	a, took, ok := w.fetch(r, c, name)
	if !ok && e != nil && now < e.ends+r.spec.Stale {
		return e.Answer, stubRTT + took, true
	}
	return a, stubRTT + took, ok
}

// find returns the cached answer with the narrowest matching scope, or nil.
func (r *cache) find(w *World, c *client, name serviceName) *entry {
	if !r.spec.ECS {
		return r.entries[entryKey{name: name}]
	}
	who := w.population.identity(int(c.cell), c.prefix)
	for _, scope := range []netip.Prefix{who.Unit, who.Scope, {}} {
		if e := r.entries[entryKey{name, scope}]; e != nil {
			return e
		}
	}
	return nil
}

// fetch queries the name servers, usually fastest first, and caches the answer.
func (w *World) fetch(r *cache, c *client, name serviceName) (Answer, time.Duration, bool) {
	q := Question{Model: name.model, Host: name.host, Client: w.population.identity(r.cell, r.prefix)}
	q.Client.Turn = director.Turn(w.clock.Time())
	if r.spec.ECS {
		q.Client = w.population.identity(int(c.cell), c.prefix)
	}
	var took time.Duration
	for i, ns := range simulations.Servers(w.promptFirst(r.cell, r.timedOut), w.rng.IntN) {
		if i == simulations.LastServer {
			break
		}
		a, ok := w.answer(ns, q)
		if !ok {
			took += simulations.NextServer
			r.timedOut[ns] = cmp.Or(r.timedOut[ns], w.clock.Now()+took)
			continue
		}
		delete(r.timedOut, ns)
		took += w.net.Asker(r.cell, ns) + w.directors[ns].replyDelay
		r.store(w.clock.Now()+took, q, a)
		return a, took, true
	}
	return Answer{}, took, false
}

// promptFirst returns the directors by distance from a cell, with those that delay their replies last. Resolvers
// measure the delay, and clients of the redirector no longer find such a director in route.<zone>.
// A timeout counts as a delay, as it does in the RTT estimates of real resolvers.
func (w *World) promptFirst(cell int, timedOut map[int]time.Duration) []int {
	delay := func(ns int) time.Duration {
		if at, ok := timedOut[ns]; ok && at <= w.clock.Now() {
			return simulations.NextServer
		}
		return w.directors[ns].replyDelay
	}
	order := slices.Clone(w.order[cell])
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(delay(a), delay(b)) })
	return order
}

// store caches an answer, applying the resolver's TTL limits.
func (r *cache) store(now time.Duration, q Question, a Answer) {
	key := entryKey{name: serviceName{q.Model, q.Host}}
	if r.spec.ECS {
		key.scope = a.Scope
	}
	r.entries[key] = &entry{a, now, now + r.spec.Keeps(a.TTL)}
}

// queryRedirector asks the nearest available director for a region over a keep-alive
// connection.
func (w *World) queryRedirector(c *client, name serviceName) (Answer, time.Duration, bool) {
	q := Question{Model: name.model, Host: name.host, Client: w.population.identity(int(c.cell), c.prefix)}
	var took time.Duration
	for i, ns := range w.promptFirst(int(c.cell), nil) {
		if i == simulations.LastServer {
			break
		}
		if a, ok := w.answer(ns, q); ok {
			return a, took + w.net.Asker(int(c.cell), ns) + w.net.Mile(), true
		}
		took += w.drill.Clients.SDK.Connect
	}
	return Answer{}, took, false
}
