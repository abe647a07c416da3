package engine

import (
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sort"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
)

// people are the clients, where they are, and whom they ask.
type people struct {
	cells   []regions.Cell // in the order of a director's inputs
	clients []client       // each cell's one after another
	first   []int          // of each cell's clients; one more at the end
	caches  []*cache
	kinds   [][]int // caches of each kind of resolver
}

// client is a /24 that sends requests: an office, or a street's worth of homes, that
// shares connections.
type client struct {
	cell  uint16
	cache uint32
	unit  uint32 // as an IPv4 address without its last byte
	draw  uint16 // which share of a gateway's connections goes before this one, in thousandths
	kept  []kept // by the load's name: see [load.name]
}

// kept is what a client has of one name: each model has its own.
type kept struct {
	conn  conn
	route *route // what GET /v1/route said, if it asks that
}

// conn is a connection to a region's gateway that is kept.
type conn struct {
	region int16 // -1 for none
	opened time.Duration
	used   time.Duration
}

// blockBits is the length of the blocks in which geography speaks of clients here: /20s,
// in the middle of the sizes that databases have.
const blockBits = 20

// newPeople draws where the clients are, by weight, and gives them resolvers by share.
func newPeople(d *simulations.Drill, rng *rand.Rand) (people, error) {
	p := people{}
	var err error
	if p.cells, err = cellsOf(d); err != nil {
		return p, err
	}
	counts := p.draw(d, rng)
	p.clients = make([]client, 0, d.Clients.Prefixes)
	names := len(d.Load)
	all := make([]kept, names*d.Clients.Prefixes)
	for i := range all {
		all[i].conn.region = -1
	}
	next := uint32(1) << 16 // 1.0.0.0/24
	for cell, n := range counts {
		p.first = append(p.first, len(p.clients))
		for i := range n {
			at := len(p.clients) * names
			p.clients = append(p.clients, client{
				cell: uint16(cell), unit: next + uint32(i), draw: uint16(rng.IntN(int(regions.Whole))), kept: all[at : at+names : at+names],
			})
		}
		const provider = 1 << 8 // a /16 is in one country, as a rule
		next += uint32(n+provider-1) / provider * provider
	}
	p.first = append(p.first, len(p.clients))
	if next >= 1<<24 {
		return p, fmt.Errorf("clients.prefixes: %d /24 prefixes do not fit in the IPv4 address space; use fewer", d.Clients.Prefixes)
	}
	p.resolve(d.Clients.Resolvers, rng)
	return p, p.place(d)
}

// cellsOf makes a cell of each place, as geography has one for each country.
func cellsOf(d *simulations.Drill) ([]regions.Cell, error) {
	earth, err := geo.Default()
	if err != nil {
		return nil, err
	}
	known := map[regions.CellID]regions.Cell{}
	for _, c := range earth.Cells() {
		known[c.ID] = c
	}
	cells := []regions.Cell{known[regions.UnknownCell]}
	for _, p := range d.Clients.Places {
		at, err := d.Locate(p.At)
		if err != nil {
			return nil, err
		}
		cells = append(cells, regions.Cell{ID: regions.CellID(p.At), Location: at, Known: true, Weight: p.Weight})
	}
	slices.SortFunc(cells, func(a, b regions.Cell) int {
		if a.ID < b.ID {
			return -1
		}
		return 1
	})
	return cells, nil
}

// draw says how many clients each cell has.
func (p *people) draw(d *simulations.Drill, rng *rand.Rand) []int {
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

// resolve gives each client a resolver's cache.
func (p *people) resolve(kinds []simulations.Resolver, rng *rand.Rand) {
	p.kinds = make([][]int, len(kinds))
	open := make([]int, len(kinds)) // the cache that takes the next client of a kind
	left := make([]int, len(kinds)) // and how many more
	for cell := range p.cells {
		for k := range kinds {
			if kinds[k].Clients > 0 {
				left[k] = 0 // an ISP's cache is for one place
			}
		}
		for i := p.first[cell]; i < p.first[cell+1]; i++ {
			k := kindOf(kinds, rng)
			if left[k] == 0 {
				open[k], left[k] = len(p.caches), kinds[k].Clients
				if left[k] == 0 {
					left[k] = len(p.clients)
				}
				p.kinds[k] = append(p.kinds[k], open[k])
				p.caches = append(p.caches, newCache(&kinds[k], k, cell, uint32(len(p.caches))))
			}
			left[k]--
			p.clients[i].cache = uint32(open[k])
		}
	}
}

func kindOf(kinds []simulations.Resolver, rng *rand.Rand) int {
	x := regions.Permille(rng.IntN(int(regions.Whole)))
	for k := range kinds {
		if x -= kinds[k].Share; x < 0 {
			return k
		}
	}
	return len(kinds) - 1
}

// place moves resolvers that are not where their clients are.
func (p *people) place(d *simulations.Drill) error {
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

// nearest is the cell whose people are nearest to a place.
func (p *people) nearest(at regions.Location) int {
	best, least := 0, math.MaxInt64
	for i, c := range p.cells {
		if d := int(distance(c.Location, at)); c.Known && d < least {
			best, least = i, d
		}
	}
	return best
}

// who is a client, or a resolver, as a director sees it.
func (p *people) who(cell int, unit uint32) regions.Client {
	addr := netip.AddrFrom4([4]byte{byte(unit >> 16), byte(unit >> 8), byte(unit)})
	return regions.Client{
		Unit: netip.PrefixFrom(addr, regions.UnitBits4), Cell: p.cells[cell].ID,
		Scope: netip.PrefixFrom(addr, blockBits).Masked(),
	}
}

// Cell is the cell of an address, as geography has it: of the nearest client from there on.
func (p *people) Cell(addr netip.Addr) regions.CellID {
	b := addr.As4()
	unit := uint32(b[0])<<16 | uint32(b[1])<<8 | uint32(b[2])
	i := sort.Search(len(p.clients), func(i int) bool { return p.clients[i].unit >= unit })
	return p.cells[p.clients[min(i, len(p.clients)-1)].cell].ID
}

// Population is who a drill's clients are, for those who let them be played elsewhere.
type Population struct {
	Clients []Client // in the order in which a load draws them
	Caches  []Cache
}

// Client is a network of clients: where it is, and the index of the cache that it asks.
type Client struct {
	At    string
	Cache int
}

// Cache is one resolver: the index of its kind, and where it is.
type Cache struct {
	Kind int
	At   string
}

// PopulationOf draws the clients of a drill as a run in virtual time does.
func PopulationOf(d *simulations.Drill) (Population, error) {
	p, err := newPeople(d, rand.New(rand.NewPCG(d.Seed, peopleStream)))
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

// peopleStream and loadStream are which draws of a seed people and loads come from.
const (
	peopleStream = 2
	loadStream   = 1000
)

// LoadDraws is what the arrivals of a drill's load are drawn from, by its index.
func LoadDraws(d *simulations.Drill, i int) *rand.Rand {
	return rand.New(rand.NewPCG(d.Seed, loadStream+uint64(i)))
}
