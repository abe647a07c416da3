// Package answers builds and caches DNS answers from a routing table. If a new plan does not change
// an answer, the same object is reused, along with its packed (wire-format) replies.
//
// Answers are built on first use, so a new plan needs no work per name and cell.
package answers

import (
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// maxRegions is the number of targets in an answer: the selected region and two fallbacks. A third fallback would be
// too rarely needed within one TTL to be worth the bytes.
const maxRegions = 3

// MostPlaces is the maximum number of regions in an A or AAAA answer. A client spends 250 ms or more on each address
// that fails, so after four failures it is as quick to resolve the name again as to try a fifth.
const MostPlaces = 4

// RegionLabel is the parent label of per-region names: <region>.region.<zone> always resolves to that region.
const RegionLabel = "region"

// Key identifies a service: a model and, optionally, the host whose rules apply.
type Key struct {
	Host   string
	Model  core.ModelName
	Places int // maximum regions per A or AAAA answer; 0 means 1
}

// Table serves the client-dependent answers of one plan. It is safe for concurrent use.
type Table struct {
	plan          *director.Table
	geo           *geo.Map
	cells         []uint16      // GeoIP cell index to plan cell index
	resolverCells []uint16      // like cells, for resolvers that send no client subnet
	ids           []core.CellID // by plan cell index
	places        []regionEntry // by plan region index
	services      map[Key]*Service
	cache         *answerCache
}

// regionEntry holds a region's addresses. Its number is never reused and changes when the endpoints do.
type regionEntry struct {
	number    uint32
	id        core.RegionID
	endpoints []core.Endpoint
	addrs     [2][]netip.Addr // of the first endpoint, by family
}

// Address families.
const (
	ipv4 = iota
	ipv6
)

// Service serves the answers for one [Key].
type Service struct {
	key    Key
	number uint32 // stable while the zone has a name for the service
	table  *Table
	plan   *director.Table   // the host's table
	split  *director.Service // nil if no region has the model
	// canAdd tells, by region index, whether the region may be listed after the selected one in A and AAAA answers. It
	// is nil if answers list only one region.
	canAdd  []bool
	queries *queryCounter
}

// Make returns the answer table for a plan and the given services. It reuses the cache and counters
// of the previous table (before), which may be nil.
func Make(before *Table, plan *director.Table, geoMap *geo.Map, keys []Key) *Table {
	if before == nil || before.geo != geoMap {
		before = &Table{cache: &answerCache{}}
	}
	t := &Table{plan: plan, geo: geoMap, services: make(map[Key]*Service, len(keys)), cache: before.cache}
	numbered := geoMap.Numbered()
	t.cells, t.ids = make([]uint16, len(numbered)), make([]core.CellID, len(numbered))
	t.resolverCells = make([]uint16, len(numbered))
	for i, c := range numbered {
		cell, _ := plan.Cell(c.ID)
		t.cells[i], t.ids[cell] = uint16(cell), c.ID
		cell, _ = plan.Cell(c.ID.OfMany())
		t.resolverCells[i] = uint16(cell)
	}
	for i := range plan.Regions {
		t.places = append(t.places, before.entryFor(&plan.Regions[i]))
	}
	for _, key := range keys {
		if t.services[key] != nil {
			continue
		}
		s := &Service{key: key, table: t, plan: plan.At(key.Host)}
		if s.split = s.plan.Services[key.Model]; s.split != nil && key.Places > 1 {
			s.canAdd = s.plan.Beside(s.split)
		}
		if old := before.services[key]; old != nil {
			s.number, s.queries = old.number, old.queries
		} else {
			s.number, s.queries = t.cache.nextID(), &queryCounter{cells: len(t.ids)}
		}
		t.services[key] = s
	}
	return t
}

// entryFor returns a region's existing entry if it is unchanged, or a new one.
func (t *Table) entryFor(p *director.Place) regionEntry {
	same := func(a, b core.Endpoint) bool {
		return a.Scheme == b.Scheme && a.Host == b.Host && a.Port == b.Port && slices.Equal(a.Addrs, b.Addrs)
	}
	for _, old := range t.places {
		if old.id == p.ID && slices.EqualFunc(old.endpoints, p.Endpoints, same) {
			return old
		}
	}
	made := regionEntry{number: t.cache.nextID(), id: p.ID, endpoints: p.Endpoints}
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

// Client describes the source of a query.
type Client struct {
	Addr netip.Addr
	// Turn is the current rotation interval ([director.Turn]) for a resolver that sends no client subnet, whose answers
	// rotate among regions. It is 0 for other clients.
	Turn uint64
	Lane int  // counter shard, to avoid contention between workers
	SRV  bool // the query is for SRV records
}

// Service returns the service for key, or nil.
func (t *Table) Service(key Key) *Service { return t.services[key] }

// Answer returns a client's answer and scope length, and counts the query. It returns false if [director.Decide]
// would.
func (s *Service) Answer(c Client) (answer *dnsserver.Answer, scope int, ok bool) {
	if s.split == nil {
		return nil, 0, false
	}
	number, unit, scope := s.table.geo.Find(c.Addr)
	cell := int(s.table.cells[number])
	if c.Turn > 0 {
		cell = int(s.table.resolverCells[number])
	}
	split := s.split.Split(cell)
	if split.Draw == nil {
		return nil, 0, false
	}
	s.queries.add(c.Lane, cell)
	turns := c.Turn > 0 && split.Turns != nil
	region, second, several := split.Draw[0], uint16(director.None), s.canAdd != nil && !c.SRV
	switch {
	case len(s.plan.Pins()) > 0:
		var applied bool
		region, second, scope, applied = s.pinned(c)
		several = several && !applied
	case split.Wide:
		if to, narrow, explore := split.Scout(unit); c.Turn == 0 && narrow > 0 {
			if scope = max(scope, narrow); explore {
				region = to
			}
		}
	default:
		if scope = unit.Bits(); turns {
			region, second = split.Turn(director.TurnBucket(s.key.Model, unit, c.Turn))
		} else {
			region = split.Draw[director.Bucket(s.key.Model, unit)]
		}
		if holder, ok := split.Holder(unit, region); ok {
			region, second = holder, director.None
		}
		if to, _, explore := split.Scout(unit); explore && c.Turn == 0 {
			region = to
		}
	}
	key := cacheKey{service: s.number, ttl: s.split.AnswerTTL(turns), stale: s.split.AllLost, srv: c.SRV}
	if several {
		key.extras = s.extraRegions(region, second, split.Ranked)
	}
	return s.answer(key, region, second, split.Ranked), scope, true
}

// pinned selects the regions for a client while an operator has pinned any client network. It is slower than the
// usual lookup. applied reports whether a pin decided the result, in which case no extra regions may be added.
func (s *Service) pinned(c Client) (region, second uint16, scope int, applied bool) {
	where := s.table.geo.Locate(c.Addr)
	where.Turn = c.Turn
	drawn, _ := director.Draw(s.plan, s.key.Model, where)
	find := func(id core.RegionID) uint16 { // [director.None] for an empty ID
		return uint16(slices.IndexFunc(s.table.places, func(p regionEntry) bool { return p.id == id }))
	}
	return find(drawn.Region), find(drawn.Beside), drawn.Scope().Bits(), drawn.Led()
}

// extraRegions returns the entry numbers of the eligible regions to append to A and AAAA answers, in failover
// order.
func (s *Service) extraRegions(first, second uint16, ranked []uint16) (numbers [MostPlaces - 1]uint32) {
	n, room := 0, min(s.key.Places, MostPlaces)-1
	if second != director.None {
		room--
	}
	for _, next := range ranked {
		if next != first && next != second && s.canAdd[next] && n < room {
			numbers[n] = s.table.places[next].number
			n++
		}
	}
	return numbers
}

// answer returns the cached answer for the selected regions, building it on a miss.
func (s *Service) answer(c cacheKey, first, second uint16, ranked []uint16) *dnsserver.Answer {
	in := [maxRegions]uint16{first}
	// Regions in a worse tier than this are lost, drained or without pods, so they are not listed as fallbacks.
	worst := max(director.Shaky, s.split.Supply[first].Tier)
	c.places[0] = s.table.places[first].number
	n := 1
	if c.halved = second != director.None; c.halved {
		in[1], c.places[1], n = second, s.table.places[second].number, 2
	}
	for _, next := range ranked[:min(maxRegions, len(ranked))] {
		isOutdated := s.plan.Regions[next].Verdict.Expired && !s.plan.Regions[first].Verdict.Expired
		if next != first && next != second && n < maxRegions && s.split.Supply[next].Tier <= worst && !isOutdated {
			in[n], c.places[n] = next, s.table.places[next].number
			n++
		}
	}
	if !s.hasIPv4(first) {
		s.setIPv4Fallback(&c, second, ranked)
	}
	if a := s.table.cache.get(&c); a != nil {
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
	return s.table.cache.put(&c, a)
}

func (s *Service) hasIPv4(region uint16) bool { return len(s.table.places[region].addrs[ipv4]) > 0 }

// setIPv4Fallback selects the region for A records when the answer's first region has no IPv4
// address. It uses the second region if that has one, and otherwise the best-ranked region that
// does, even a lost one.
func (s *Service) setIPv4Fallback(c *cacheKey, second uint16, ranked []uint16) {
	other := second
	if other == director.None || !s.hasIPv4(other) {
		i := slices.IndexFunc(ranked, s.hasIPv4)
		if i < 0 {
			return
		}
		other = ranked[i]
	}
	c.ipv4Fallback = s.table.places[other].number
}

// addresses returns the A and AAAA addresses of an answer.
//
// Dual-stack clients prefer IPv6, so there are no AAAA records unless the first region has IPv6. A records are
// present if any region has IPv4, because resolvers cache negative answers for all clients (RFC 7871 section 7.4).
func (s *Service) addresses(in []uint16, c *cacheKey) (all []netip.Addr) {
	for family := range 2 {
		named := s.table.places[in[0]].addrs[family]
		for _, p := range s.table.places {
			if family == ipv4 && p.number == c.ipv4Fallback {
				named = p.addrs[family]
			}
		}
		if c.halved {
			named = balanceAddrs(named, s.table.places[in[1]].addrs[family])
		}
		all = append(all, named...)
		if len(named) > 0 {
			all = s.appendExtras(all, family, c)
		}
	}
	return all
}

// balanceAddrs returns equally many addresses from both regions, so that clients split evenly. Shared addresses
// appear once (RFC 2181 section 5).
func balanceAddrs(first, second []netip.Addr) []netip.Addr {
	second = slices.DeleteFunc(slices.Clone(second), func(a netip.Addr) bool { return slices.Contains(first, a) })
	if n := min(len(first), len(second)); n > 0 {
		return slices.Concat(first[:n], second[:n])
	}
	return first
}

// appendExtras appends one address per extra region. With more, clients that pick at random could favor an extra
// region over the first.
func (s *Service) appendExtras(all []netip.Addr, family int, c *cacheKey) []netip.Addr {
	for _, number := range c.extras {
		for _, p := range s.table.places {
			fresh := func(a netip.Addr) bool { return !slices.Contains(all, a) }
			if i := slices.IndexFunc(p.addrs[family], fresh); p.number == number && i >= 0 {
				all = append(all, p.addrs[family][i])
			}
		}
	}
	return all
}

// Asked reports and resets the query counts per service and cell.
func (t *Table) Asked(report func(key Key, cell core.CellID, times int64)) {
	for key, s := range t.services {
		s.queries.drain(func(cell int, times int64) { report(key, t.ids[cell], times) })
	}
}
