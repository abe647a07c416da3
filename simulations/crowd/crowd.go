// Package crowd plays a drill's clients on a real network: they ask resolvers that cache,
// which ask the directors' name servers, or directors' redirectors and route API; they keep
// connections, wait, and try again as their SDK does. Who they are, when they come and how
// much they ask for is drawn as in virtual time.
package crowd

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

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
	"github.com/rhumb-lb/rhumb/simulations/globe"
)

// Options are what clients find where they are. All fields but Server are required.
type Options struct {
	Drill     *simulations.Drill
	Zone      string
	Regions   []Region   // in the drill's order
	Directors []Director // in the drill's order
	// Server says where a resolver of a kind listens that is a process, and that clients of a
	// place share. Nil has the crowd play all resolvers.
	Server func(kind *simulations.Resolver, place string) (netip.AddrPort, error)
	// Dial connects from where a client of a place is.
	Dial func(ctx context.Context, place, network, address string) (net.Conn, error)
	// Record is told of each request when it is over, one after another.
	Record func(simulations.Request)
}

// Region is where a region's gateway listens.
type Region struct{ Gateway netip.AddrPort }

// Director is where a director's name server and redirector listen.
type Director struct{ DNS, Redirect netip.AddrPort }

// Crowd is the clients. Make one with [New].
type Crowd struct {
	opts      Options
	began     time.Time
	people    []*person
	kinds     [][]*resolver // by kind
	places    map[string]*place
	overrides []Override
	regionAt  map[netip.Addr]int
	loads     []*load
	under     []atomic.Int64 // requests under way, by the region that was asked

	asking sync.WaitGroup
	mu     sync.Mutex // over Record and what is below
	errors map[string]int
}

// place is where some of the clients are.
type place struct {
	name    string
	at      regions.Location
	near    int   // the region
	servers []int // directors, the nearest first
}

// New makes the clients of a drill, who do nothing yet.
func New(o Options) (*Crowd, error) {
	c := &Crowd{opts: o, places: map[string]*place{}, regionAt: map[netip.Addr]int{}, kinds: make([][]*resolver, len(o.Drill.Clients.Resolvers)),
		under: make([]atomic.Int64, len(o.Regions)), errors: map[string]int{},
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

// Overrides are the geography that directors need to know where these clients are.
func (c *Crowd) Overrides() []Override { return c.overrides }

// Run lets requests come from began on until the drill is over, and waits for all of them,
// or until ctx ends.
func (c *Crowd) Run(ctx context.Context, began time.Time) {
	c.began = began
	var all sync.WaitGroup
	for _, l := range c.loads {
		all.Go(func() { l.run(ctx) })
	}
	all.Wait()
	c.asking.Wait()
	for _, p := range c.people {
		p.close()
	}
}

// Asking is how many requests clients have at a region, from the connection to the last
// byte of the answer: that which they ask, until the answer says that it is another's.
func (c *Crowd) Asking(region int) int { return int(c.under[region].Load()) }

func (c *Crowd) since() time.Duration { return time.Since(c.began) }

func (c *Crowd) record(r simulations.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.opts.Record(r)
}

// address is what is different in each error.
var address = regexp.MustCompile(`\d+\.\d+\.\d+\.\d+(:\d+)?`)

// err counts an error of a try.
func (c *Crowd) err(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.errors[address.ReplaceAllString(err.Error(), "ADDRESS")]++
}

// Errors are what went wrong in clients' tries, without addresses, most often first, and
// at most so many.
func (c *Crowd) Errors(most int) []string {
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

// placeOf finds or makes a place of the drill.
func (c *Crowd) placeOf(name string) (*place, error) {
	if p := c.places[name]; p != nil {
		return p, nil
	}
	d := c.opts.Drill
	at, err := d.Locate(name)
	if err != nil {
		return nil, err
	}
	p := &place{name: name, at: at}
	far := make([]regions.Micros, len(d.World.Regions))
	for i := range d.World.Regions {
		if far[i], err = c.far(at, d.World.Regions[i].At); err != nil {
			return nil, err
		}
		if far[i] < far[p.near] {
			p.near = i
		}
	}
	to := make([]regions.Micros, len(d.World.Directors))
	for i := range d.World.Directors {
		if to[i], err = c.far(at, d.World.Directors[i].At); err != nil {
			return nil, err
		}
		p.servers = append(p.servers, i)
	}
	slices.SortStableFunc(p.servers, func(a, b int) int { return cmp.Compare(to[a], to[b]) })
	c.places[name] = p
	return p, nil
}

func (c *Crowd) far(from regions.Location, to string) (regions.Micros, error) {
	at, err := c.opts.Drill.Locate(to)
	return regions.MicrosOf(globe.RTT(from, at)), err
}

// Lose lets all resolvers of a kind be out, or back.
func (c *Crowd) Lose(kind int, out bool) {
	for _, r := range c.kinds[kind] {
		r.out.Store(out)
	}
}

// populate makes people and resolvers with networks of their own.
func (c *Crowd) populate() error {
	who, err := engine.PopulationOf(c.opts.Drill)
	if err != nil {
		return err
	}
	book := addresses{crowd: c, blocks: map[string]*block{}}
	caches := make([]*resolver, len(who.Caches))
	for i, x := range who.Caches {
		p, unit, err := book.next(x.At, true)
		if err != nil {
			return err
		}
		kind := &c.opts.Drill.Clients.Resolvers[x.Kind]
		caches[i] = newResolver(c, kind, p, unit)
		if c.opts.Server != nil {
			if caches[i].server, err = c.opts.Server(kind, p.name); err != nil {
				return err
			}
		}
		c.kinds[x.Kind] = append(c.kinds[x.Kind], caches[i])
	}
	for _, x := range who.Clients {
		p, unit, err := book.next(x.At, false)
		if err != nil {
			return err
		}
		c.people = append(c.people, &person{crowd: c, place: p, unit: unit, resolver: caches[x.Cache], region: -1})
	}
	c.overrides = book.overrides()
	return nil
}

// errFull is a place with more networks than it has addresses for.
func errFull(at string) error {
	return fmt.Errorf("location %s has more than %d client prefixes; lower clients.prefixes or --scale", at, half)
}
