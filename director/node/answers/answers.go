// Package answers makes the name server's answers of a plan's decisions, and has those at hand
// that were asked for of late. An answer that a new plan leaves as it was stays the same, with
// the replies that were packed from it.
//
// The plan's own table says which region a client gets: cells that are divided alike share their
// rows there. So nothing is made for each name and cell when a plan is made, and an answer only
// when it is first asked for.
package answers

import (
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/regions"
)

// mostRegions are in an answer: the one that was decided on, and where to go if it is lost while
// the answer is kept. That a third is needed within one TTL is not worth its octets.
const mostRegions = 3

// MostPlaces is how many regions A and AAAA records can name. Clients give each address a part of their
// patience, some of them a quarter of a second: who has tried four has waited for as long as a new answer takes.
const MostPlaces = 4

// RegionLabel is where regions have names of their own: <region>.region.<zone> is that region,
// always.
const RegionLabel = "region"

// Key names a service: a model, by the rules of a host if that has some.
type Key struct {
	Host   string
	Model  regions.ModelName
	Places int // how many regions A and AAAA records name, if there are as many; 0 is one
}

// Table has the answers of a plan that depend on the client. It may be asked by many at once.
type Table struct {
	plan     *director.Table
	earth    *geo.Map
	cells    []uint16         // the plan's, by the map's numbers
	ofMany   []uint16         // the same for those who stand for many
	ids      []regions.CellID // by the plan's cell
	places   []place          // by the plan's region
	services map[Key]*Service
	made     *shelf
}

// place is what answers say of a region. Its number is the same for as long as that is, and
// never given again.
type place struct {
	number    uint32
	id        regions.ID
	endpoints []regions.Endpoint
	addrs     [2][]netip.Addr // of the first endpoint, by family
}

// Families of addresses.
const (
	ipv4 = iota
	ipv6
)

// Service has the answers of one service.
type Service struct {
	key    Key
	number uint32 // the same for as long as the zone has names for the service
	table  *Table
	plan   *director.Table   // by the rules of the host
	split  *director.Service // nil if no region has had it
	beside []bool            // by the plan's region: it can be named after another; nil if only one ever is
	tally  *tally
}

// Make makes the answers of a plan for the services that the zone has names for. With the table
// before, nil if there is none, it shares what is the same.
func Make(before *Table, plan *director.Table, earth *geo.Map, keys []Key) *Table {
	if before == nil || before.earth != earth {
		before = &Table{made: &shelf{}}
	}
	t := &Table{plan: plan, earth: earth, services: make(map[Key]*Service, len(keys)), made: before.made}
	numbered := earth.Numbered()
	t.cells, t.ids = make([]uint16, len(numbered)), make([]regions.CellID, len(numbered))
	t.ofMany = make([]uint16, len(numbered))
	for i, c := range numbered {
		cell, _ := plan.Cell(c.ID)
		t.cells[i], t.ids[cell] = uint16(cell), c.ID
		cell, _ = plan.Cell(c.ID.OfMany())
		t.ofMany[i] = uint16(cell)
	}
	for i := range plan.Regions {
		t.places = append(t.places, before.place(&plan.Regions[i]))
	}
	for _, key := range keys {
		if t.services[key] != nil {
			continue
		}
		s := &Service{key: key, table: t, plan: plan.At(key.Host)}
		if s.split = s.plan.Services[key.Model]; s.split != nil && key.Places > 1 {
			s.beside = s.plan.Beside(s.split)
		}
		if old := before.services[key]; old != nil {
			s.number, s.tally = old.number, old.tally
		} else {
			s.number, s.tally = t.made.number(), &tally{cells: len(t.ids)}
		}
		t.services[key] = s
	}
	return t
}

// place finds what answers say of a region, or makes it.
func (t *Table) place(p *director.Place) place {
	same := func(a, b regions.Endpoint) bool {
		return a.Scheme == b.Scheme && a.Host == b.Host && a.Port == b.Port && slices.Equal(a.Addrs, b.Addrs)
	}
	for _, old := range t.places {
		if old.id == p.ID && slices.EqualFunc(old.endpoints, p.Endpoints, same) {
			return old
		}
	}
	made := place{number: t.made.number(), id: p.ID, endpoints: p.Endpoints}
	if len(p.Endpoints) > 0 {
		for _, a := range p.Endpoints[0].Addrs {
			family := ipv6
			if a.Unmap().Is4() {
				family = ipv4
			}
			made.addrs[family] = append(made.addrs[family], a)
		}
	}
	return made
}

// Client is for whom an answer is.
type Client struct {
	Addr netip.Addr
	Turn uint64 // as in [regions.Client]
	Lane int    // those who ask at one time are counted apart by it
	SRV  bool   // it asks for SRV records
}

// Service finds a service, nil if the table was made without it.
func (t *Table) Service(key Key) *Service { return t.services[key] }

// Answer is what the service answers a client, and how many bits of its address, as IPv4 or IPv6,
// the answer holds for. It is false where [director.Decide] is. The client is counted.
func (s *Service) Answer(c Client) (answer *dnsserver.Answer, scope int, ok bool) {
	if s.split == nil {
		return nil, 0, false
	}
	number, unit, scope := s.table.earth.Find(c.Addr)
	cell := int(s.table.cells[number])
	if c.Turn > 0 {
		cell = int(s.table.ofMany[number])
	}
	split := s.split.Split(cell)
	if split.Draw == nil {
		return nil, 0, false
	}
	s.tally.add(c.Lane, cell)
	turns := c.Turn > 0 && split.Turns != nil
	region, second, several := split.Draw[0], uint16(director.None), s.beside != nil && !c.SRV
	switch {
	case len(s.plan.Pins()) > 0:
		var led bool
		region, second, scope, led = s.pinned(c)
		several = several && !led
	case split.Wide:
		if to, narrow, scout := split.Scout(unit); c.Turn == 0 && narrow > 0 {
			if scope = max(scope, narrow); scout {
				region = to
			}
		}
	case turns:
		region, second = split.Turn(director.TurnBucket(s.key.Model, unit, c.Turn))
		scope = unit.Bits()
	default:
		region, scope = split.Draw[director.Bucket(s.key.Model, unit)], unit.Bits()
	}
	said := content{service: s.number, ttl: s.split.AnswerTTL(region, turns), stale: s.split.AllLost, srv: c.SRV}
	if several {
		said.also = s.also(region, second, split.Ranked)
	}
	return s.answer(said, region, second, split.Ranked), scope, true
}

// pinned draws while operators send some clients elsewhere. Those who are led by that are told of no
// other region.
func (s *Service) pinned(c Client) (region, second uint16, scope int, led bool) {
	where := s.table.earth.Locate(c.Addr)
	where.Turn = c.Turn
	drawn, _ := director.Draw(s.plan, s.key.Model, where)
	find := func(id regions.ID) uint16 { // [director.None] if it is empty
		return uint16(slices.IndexFunc(s.table.places, func(p place) bool { return p.id == id }))
	}
	return find(drawn.Region), find(drawn.Beside), drawn.Scope().Bits(), drawn.Led()
}

// also are the numbers of the regions that A and AAAA records name after those that were decided on: those
// that would be next, if they can be named so.
func (s *Service) also(first, second uint16, ranked []uint16) (numbers [MostPlaces - 1]uint32) {
	n, room := 0, min(s.key.Places, MostPlaces)-1
	if second != director.None {
		room--
	}
	for _, next := range ranked {
		if next != first && next != second && s.beside[next] && n < room {
			numbers[n] = s.table.places[next].number
			n++
		}
	}
	return numbers
}

// answer finds the answer of a content that begins with one region, or with two alike, or makes it.
func (s *Service) answer(c content, first, second uint16, ranked []uint16) *dnsserver.Answer {
	in := [mostRegions]uint16{first}
	worst := max(director.Shaky, s.split.Supply[first].Tier) // further down is no place to go to
	c.places[0] = s.table.places[first].number
	n := 1
	if c.halved = second != director.None; c.halved {
		in[1], c.places[1], n = second, s.table.places[second].number, 2
	}
	for _, next := range ranked[:min(mostRegions, len(ranked))] {
		if next != first && next != second && n < mostRegions && s.split.Supply[next].Tier <= worst {
			in[n], c.places[n] = next, s.table.places[next].number
			n++
		}
	}
	if !s.speaks(first) {
		s.instead(&c, second, ranked)
	}
	if a := s.table.made.find(&c); a != nil {
		return a
	}
	a := &dnsserver.Answer{TTL: c.ttl, Stale: c.stale, Service: c.srv, Place: string(s.table.places[first].id)}
	for i, region := range in[:n] {
		p := &s.table.places[region]
		priority := uint16(i + 1)
		if c.halved {
			priority = uint16(max(i, 1)) // clients choose at random among equals (RFC 2782, RFC 9460 section 2.4.1)
		}
		for _, e := range p.endpoints {
			to := dnsserver.Target{Name: string(p.id) + "." + RegionLabel, Addrs: e.Addrs, Port: e.Port, Priority: priority}
			if e.Scheme == "https" {
				to.ALPN = []string{"h2"}
			}
			a.Targets = append(a.Targets, to)
		}
	}
	a.Addrs = s.addresses(in[:n], &c)
	return s.table.made.keep(&c, a)
}

// speaks reports whether a region has an IPv4 address.
func (s *Service) speaks(region uint16) bool { return len(s.table.places[region].addrs[ipv4]) > 0 }

// instead finds the region that A records name where the first one has no IPv4 address: the second if that is
// told alike, or the next that has one, be it lost.
func (s *Service) instead(c *content, second uint16, ranked []uint16) {
	other := second
	if other == director.None || !s.speaks(other) {
		i := slices.IndexFunc(ranked, s.speaks)
		if i < 0 {
			return
		}
		other = ranked[i]
	}
	c.other, c.ttl = s.table.places[other].number, min(c.ttl, s.split.AnswerTTL(other, false))
}

// addresses are what A and AAAA records give of an answer that names these regions.
//
// Who has both families prefers IPv6, and would never go to a first region without it if another one had it. So
// AAAA records name that region or none; an IPv4 address is always there if any region has one, since
// resolvers take it that nobody has what one client was told that there is not (RFC 7871 section 7.4).
func (s *Service) addresses(in []uint16, c *content) (all []netip.Addr) {
	for family := range 2 {
		named := s.table.places[in[0]].addrs[family]
		for _, p := range s.table.places {
			if family == ipv4 && p.number == c.other {
				named = p.addrs[family]
			}
		}
		if c.halved {
			named = alike(named, s.table.places[in[1]].addrs[family])
		}
		all = append(all, named...)
		if len(named) > 0 {
			all = s.after(all, family, c)
		}
	}
	return all
}

// alike are as many addresses of one region as of another, so that as many clients begin at each. Regions can
// share an address, and no record is there twice (RFC 2181 section 5).
func alike(first, second []netip.Addr) []netip.Addr {
	second = slices.DeleteFunc(slices.Clone(second), func(a netip.Addr) bool { return slices.Contains(first, a) })
	if n := min(len(first), len(second)); n > 0 {
		return slices.Concat(first[:n], second[:n])
	}
	return first
}

// after adds the addresses of a family that stand after those of the regions that were decided on, one of each
// region: if it had more of them than the first, most of those who begin with any would begin there.
func (s *Service) after(all []netip.Addr, family int, c *content) []netip.Addr {
	for _, number := range c.also {
		for _, p := range s.table.places {
			fresh := func(a netip.Addr) bool { return !slices.Contains(all, a) }
			if i := slices.IndexFunc(p.addrs[family], fresh); p.number == number && i >= 0 {
				all = append(all, p.addrs[family][i])
			}
		}
	}
	return all
}

// Asked tells for how many clients of which cell each service was asked since the last time.
func (t *Table) Asked(tell func(key Key, cell regions.CellID, times int64)) {
	for key, s := range t.services {
		s.tally.take(func(cell int, times int64) { tell(key, t.ids[cell], times) })
	}
}
