// Package loadgen is the load generator for live drills. Its clients find regions through caching
// resolvers, redirects or the route API, and reuse connections, time out and retry like an SDK.
// Clients, arrival times and request sizes match a virtual run with the same seed.
package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
	"github.com/rhumb-lb/rhumb/simulations/globe"
)

// Options configures a [Crowd]. All fields except Server are required.
type Options struct {
	Drill     *simulations.Drill
	Zone      string
	Regions   []Region   // in the drill's order
	Directors []Director // in the drill's order
	// Server returns the address of a real resolver of the given kind for a location. If it is
	// nil, resolvers are simulated.
	Server func(kind *simulations.Resolver, place string) (netip.AddrPort, error)
	// Dial opens a connection from the given client location.
	Dial func(ctx context.Context, place, network, address string) (net.Conn, error)
	// Record is called when a request ends. Calls are serialized.
	Record func(simulations.Request)
}

// Region is where a region's gateway listens.
type Region struct{ Gateway netip.AddrPort }

// Director is where a director's name server and redirector listen.
type Director struct{ DNS, Redirect netip.AddrPort }

// Generator generates a drill's client load. Create one with [New].
type Generator struct {
	opts      Options
	began     time.Time
	clients   []*clientNet
	kinds     [][]*resolver // resolvers, grouped by their index in Drill.Clients.Resolvers
	places    map[string]*place
	overrides []Override
	regionAt  map[netip.Addr]int
	loads     []*load
	inFlight  []atomic.Int64 // requests in flight, by region index

	pending sync.WaitGroup
	mu      sync.Mutex // guards the fields below and calls to Record
	surges  []*surge
	errors  map[string]int
}

// place is a client location.
type place struct {
	name    string
	at      core.Location
	near    int   // index of the nearest region
	servers []int // indexes of the directors, the nearest first
	dial    func(ctx context.Context, network, address string) (net.Conn, error)
}

// New creates a drill's clients and resolvers without starting them.
func New(o Options) (*Generator, error) {
	c := &Generator{opts: o, places: map[string]*place{}, regionAt: map[netip.Addr]int{}, kinds: make([][]*resolver, len(o.Drill.Clients.Resolvers)),
		inFlight: make([]atomic.Int64, len(o.Regions)), errors: map[string]int{},
	}
	for i, r := range o.Regions {
		c.regionAt[r.Gateway.Addr()] = i
	}
	if err := c.populate(); err != nil {
		return nil, err
	}
	for i := range o.Drill.Load {
		l, err := c.newLoad(i)
		if err != nil {
			return nil, err
		}
		c.loads = append(c.loads, l)
	}
	return c, nil
}

// Overrides returns the geolocation entries that directors need to locate the clients.
func (c *Generator) Overrides() []Override { return c.overrides }

// Run generates load, timed from began, and returns when the drill is over and all requests
// have ended, or ctx is canceled.
func (c *Generator) Run(ctx context.Context, began time.Time) {
	c.began = began
	var all sync.WaitGroup
	for _, l := range c.loads {
		all.Go(func() { l.run(ctx) })
	}
	all.Wait()
	c.pending.Wait()
	for _, p := range c.clients {
		p.disconnect()
	}
}

// Asking returns the number of requests in flight at a region, from connect to last byte. A request
// that was forwarded to another region counts there once the response headers name that region.
func (c *Generator) Asking(region int) int { return int(c.inFlight[region].Load()) }

func (c *Generator) since() time.Duration { return time.Since(c.began) }

func (c *Generator) record(r simulations.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.opts.Record(r)
}

// address matches IP addresses, which are masked so that similar errors group together.
var address = regexp.MustCompile(`\d+\.\d+\.\d+\.\d+(:\d+)?`)

// countError records a failed attempt.
func (c *Generator) countError(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.errors[address.ReplaceAllString(err.Error(), "ADDRESS")]++
}

// Errors returns the most frequent client errors with their counts, up to the given number.
func (c *Generator) Errors(most int) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	kinds := slices.SortedFunc(maps.Keys(c.errors), func(a, b string) int {
		return cmp.Or(cmp.Compare(c.errors[b], c.errors[a]), cmp.Compare(a, b))
	})
	var out []string
	for _, k := range kinds[:min(most, len(kinds))] {
		out = append(out, fmt.Sprintf("%d × %s", c.errors[k], k))
	}
	return out
}

// placeOf returns the named location, creating it on first use.
func (c *Generator) placeOf(name string) (*place, error) {
	if p := c.places[name]; p != nil {
		return p, nil
	}
	d := c.opts.Drill
	at, err := d.Locate(name)
	if err != nil {
		return nil, err
	}
	p := &place{name: name, at: at}
	p.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		return c.opts.Dial(ctx, name, network, address)
	}
	far := make([]core.Micros, len(d.World.Regions))
	for i := range d.World.Regions {
		if far[i], err = c.rtt(at, d.World.Regions[i].At); err != nil {
			return nil, err
		}
		if far[i] < far[p.near] {
			p.near = i
		}
	}
	to := make([]core.Micros, len(d.World.Directors))
	for i := range d.World.Directors {
		if to[i], err = c.rtt(at, d.World.Directors[i].At); err != nil {
			return nil, err
		}
		p.servers = append(p.servers, i)
	}
	slices.SortStableFunc(p.servers, func(a, b int) int { return cmp.Compare(to[a], to[b]) })
	c.places[name] = p
	return p, nil
}

func (c *Generator) rtt(from core.Location, to string) (core.Micros, error) {
	at, err := c.opts.Drill.Locate(to)
	return core.MicrosOf(globe.RTT(from, at)), err
}

// Lose takes all resolvers of a kind down if out is true, and restores them otherwise. kind is an
// index into the drill's Clients.Resolvers.
func (c *Generator) Lose(kind int, out bool) {
	for _, r := range c.kinds[kind] {
		r.down.Store(out)
	}
}

// populate creates the clients and resolvers, each with its own /24.
func (c *Generator) populate() error {
	population, err := engine.PopulationOf(c.opts.Drill)
	if err != nil {
		return err
	}
	allocator := addresses{crowd: c, blocks: map[string]*block{}}
	caches := make([]*resolver, len(population.Caches))
	for i, x := range population.Caches {
		p, prefix, err := allocator.next(x.At, true)
		if err != nil {
			return err
		}
		kind := &c.opts.Drill.Clients.Resolvers[x.Kind]
		caches[i] = newResolver(c, kind, p, prefix)
		if c.opts.Server != nil {
			if caches[i].server, err = c.opts.Server(kind, p.name); err != nil {
				return err
			}
		}
		c.kinds[x.Kind] = append(c.kinds[x.Kind], caches[i])
	}
	for _, x := range population.Clients {
		p, prefix, err := allocator.next(x.At, false)
		if err != nil {
			return err
		}
		c.clients = append(c.clients, &clientNet{crowd: c, place: p, prefix: prefix, resolver: caches[x.Cache], region: -1, routes: map[core.ModelName]route{}})
	}
	c.overrides = allocator.overrides()
	return nil
}
