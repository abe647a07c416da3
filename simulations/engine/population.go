package engine

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sort"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
	"github.com/rhumb-lb/rhumb/simulations"
)

// population holds the simulated clients, their locations and their resolvers.
type population struct {
	cells   []core.Cell // sorted as in a director's inputs
	clients []client    // grouped by cell
	first   []int       // index of each cell's first client, then len(clients)
	caches  []*cache
	kinds   [][]int // indexes into caches, by resolver kind

	unlocated bool // the map has none of their networks
}

// client is a /24 network, such as an office, whose requests share connections.
type client struct {
	cell   uint16
	cache  uint32
	prefix uint32      // first three bytes of the IPv4 address
	hosts  []hostState // indexed by load.name
}

// hostState is a client's state for one DNS name.
type hostState struct {
	conn  conn
	route *route        // cached response of GET /v1/route, if used
	proxy *connectProxy // nil unless the client uses rhumb connect
}

// conn is a keep-alive connection to a region's gateway.
type conn struct {
	region   int16 // -1 for none
	opened   time.Duration
	used     time.Duration
	model    core.ModelName  // of the latest request
	schedule *guard.Schedule // when the gateway closes it; nil if never
}

// blockBits is the prefix length of simulated GeoIP entries. A /20 is typical of real
// databases.
const blockBits = 20

// newPopulation assigns clients to locations by weight and to resolvers by share.
func newPopulation(d *simulations.Drill, rng *rand.Rand) (population, error) {
	p := population{unlocated: d.Clients.Unlocated}
	var err error
	if p.cells, err = cellsOf(d); err != nil {
		return p, err
	}
	counts := p.drawCounts(d, rng)
	p.clients = make([]client, 0, d.Clients.Prefixes)
	names := len(d.Load)
	all := make([]hostState, names*d.Clients.Prefixes)
	for i := range all {
		all[i].conn.region = -1
	}
	next := uint32(1) << 16 // 1.0.0.0/24
	for cell, n := range counts {
		p.first = append(p.first, len(p.clients))
		for i := range n {
			at := len(p.clients) * names
			p.clients = append(p.clients, client{
				cell: uint16(cell), prefix: next + uint32(i), hosts: all[at : at+names : at+names],
			})
		}
		const provider = 1 << 8 // /24s per /16; each location starts a new /16, as a real /16 is usually in one country
		next += uint32(n+provider-1) / provider * provider
	}
	p.first = append(p.first, len(p.clients))
	if next >= 1<<24 {
		return p, fmt.Errorf("clients.prefixes: %d /24 prefixes do not fit in the IPv4 address space; use fewer", d.Clients.Prefixes)
	}
	p.assignResolvers(d.Clients.Resolvers, rng)
	return p, p.locateResolvers(d)
}

// cellsOf returns one cell per client location, plus the unknown cell.
func cellsOf(d *simulations.Drill) ([]core.Cell, error) {
	earth, err := geo.Default()
	if err != nil {
		return nil, err
	}
	known := map[core.CellID]core.Cell{}
	for _, c := range earth.Cells() {
		known[c.ID] = c
	}
	cells := []core.Cell{known[core.UnknownCell]}
	for _, p := range d.Clients.Places {
		at, err := d.Locate(p.At)
		if err != nil {
			return nil, err
		}
		cells = append(cells, core.Cell{ID: core.CellID(p.At), Location: at, Known: true, Weight: p.Weight})
	}
	slices.SortFunc(cells, func(a, b core.Cell) int { return cmp.Compare(a.ID, b.ID) })
	return cells, nil
}

// drawCounts returns a random number of clients for each cell, by weight.
func (p *population) drawCounts(d *simulations.Drill, rng *rand.Rand) []int {
	sums := make([]int64, len(p.cells))
	var sum int64
	for i, c := range p.cells {
		if c.Known {
			sum += c.Weight
		}
		sums[i] = sum
	}
	counts := make([]int, len(p.cells))
	for range d.Clients.Prefixes {
		x := rng.Int64N(sum)
		counts[sort.Search(len(sums), func(i int) bool { return sums[i] > x })]++
	}
	return counts
}

// assignResolvers assigns each client to a resolver cache.
func (p *population) assignResolvers(kinds []simulations.Resolver, rng *rand.Rand) {
	p.kinds = make([][]int, len(kinds))
	open := make([]int, len(kinds)) // by resolver kind, the cache that new clients are assigned to
	left := make([]int, len(kinds)) // remaining client capacity of open[k]
	for cell := range p.cells {
		for k := range kinds {
			if kinds[k].Clients > 0 {
				left[k] = 0 // a cache of limited size serves one location
			}
		}
		for i := p.first[cell]; i < p.first[cell+1]; i++ {
			k := kindOf(kinds, rng)
			if left[k] == 0 {
				open[k], left[k] = len(p.caches), cmp.Or(kinds[k].Clients, len(p.clients))
				p.kinds[k] = append(p.kinds[k], open[k])
				p.caches = append(p.caches, newCache(&kinds[k], k, cell, uint32(len(p.caches))))
			}
			left[k]--
			p.clients[i].cache = uint32(open[k])
		}
	}
}

func kindOf(kinds []simulations.Resolver, rng *rand.Rand) int {
	x := core.Permille(rng.IntN(int(core.Whole)))
	for k := range kinds {
		if x -= kinds[k].Share; x < 0 {
			return k
		}
	}
	return len(kinds) - 1
}

// locateResolvers moves resolvers that have an explicit location to the nearest cell.
func (p *population) locateResolvers(d *simulations.Drill) error {
	for k := range d.Clients.Resolvers {
		if d.Clients.Resolvers[k].At == "" {
			continue
		}
		at, err := d.Locate(d.Clients.Resolvers[k].At)
		if err != nil {
			return err
		}
		for _, i := range p.kinds[k] {
			p.caches[i].cell = p.nearest(at)
		}
	}
	return nil
}

// nearest returns the index of the cell nearest to a location.
func (p *population) nearest(at core.Location) int {
	best, least := 0, math.MaxInt64
	for i, c := range p.cells {
		if d := int(latency.Distance(c.Location, at)); c.Known && d < least {
			best, least = i, d
		}
	}
	return best
}

// identity returns a client's or resolver's network as a director sees it.
func (p *population) identity(cell int, unit uint32) core.Client {
	addr := netip.AddrFrom4([4]byte{byte(unit >> 16), byte(unit >> 8), byte(unit)})
	return core.Client{
		Unit: netip.PrefixFrom(addr, core.UnitBits4), Cell: p.mapped(cell),
		Scope: netip.PrefixFrom(addr, blockBits).Masked(),
	}
}

// Cell is the simulated GeoIP lookup. It returns the cell of the client network that contains addr,
// or else of the next client network in address order.
func (p *population) Cell(addr netip.Addr) core.CellID {
	b := addr.As4()
	unit := uint32(b[0])<<16 | uint32(b[1])<<8 | uint32(b[2])
	i := sort.Search(len(p.clients), func(i int) bool { return p.clients[i].prefix >= unit })
	return p.mapped(int(p.clients[min(i, len(p.clients)-1)].cell))
}

// mapped returns where the map places the networks of a cell.
func (p *population) mapped(cell int) core.CellID {
	if p.unlocated {
		return core.UnknownCell
	}
	return p.cells[cell].ID
}

// Population lists a drill's clients and resolvers, for use by other runners.
type Population struct {
	Clients []Client // in the order that random draws index them
	Caches  []Cache
}

// Client is a client network, with its location and the index of its resolver cache.
type Client struct {
	At    string
	Cache int
}

// Cache is one resolver, with the index of its kind and its location.
type Cache struct {
	Kind int
	At   string
}

// PopulationOf returns the same clients and resolvers that a virtual run of d uses.
func PopulationOf(d *simulations.Drill) (Population, error) {
	p, err := newPopulation(d, rand.New(rand.NewPCG(d.Seed, populationStream)))
	if err != nil {
		return Population{}, err
	}
	var out Population
	for i := range p.clients {
		c := &p.clients[i]
		out.Clients = append(out.Clients, Client{string(p.cells[c.cell].ID), int(c.cache)})
	}
	for _, c := range p.caches {
		out.Caches = append(out.Caches, Cache{c.kind, string(p.cells[c.cell].ID)})
	}
	return out, nil
}

// Random stream IDs, which keep the population and each load independent for one seed.
const (
	populationStream = 2
	loadStream       = 1000
)

// LoadDraws returns the random source for the arrivals of d.Load[i].
func LoadDraws(d *simulations.Drill, i int) *rand.Rand {
	return rand.New(rand.NewPCG(d.Seed, loadStream+uint64(i)))
}
