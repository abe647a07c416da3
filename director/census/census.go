// Package census reads from the regions' agents who their clients are, for a director to
// plan by: how many requests come from each cell, and how far its clients are from the
// regions that they use.
package census

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/clients"
)

const (
	// maxBlocks is how many blocks are held of one agent, 1 MB. Of more the rest is not
	// counted.
	maxBlocks = 8192
	// faint is when a block does not count any more, in thousandths of a request: after some
	// minutes.
	faint = 100
	// remembered is for how long the way to a block is known from which no requests come any
	// more, as long as agents know it. Clients who are sent elsewhere because the way is long
	// would else be sent back as soon as that is forgotten, and there again.
	remembered = 24 * time.Hour
	// fresh is how old what is known of an agent may be: a dozen readings.
	fresh = time.Minute
	// blocks is from how many blocks of a country a round trip must be known: of one, its
	// place may be wrong, or its line. An operator's cell may be no more than one block.
	blocks = 3
)

// Result is what is known of clients by now.
type Result struct {
	// Arrivals are requests by model and cell, faded as the agents fade them. Nil if some
	// agent was not read of late, since its clients would be missed.
	Arrivals map[regions.ModelName]map[regions.CellID]int64
	// Came are the same by model and region.
	Came map[regions.ModelName]map[regions.ID]int64
	// Reaches are how far cells are from regions, in a fixed order.
	Reaches []regions.Reach
	// Unread are the agents that were not read of late.
	Unread []string
	// Misplaced are the networks that can't be where the map has them.
	Misplaced []Misplaced
	// Nearer are those that go to another region than their country.
	Nearer []Nearer
}

// Map says where addresses are. It never changes: another one takes its place, and is told from it by ==.
type Map interface {
	Cell(addr netip.Addr) regions.CellID
}

// Census is what agents said. It decides only: it has no clock and reads nothing.
//
// A hundred busy regions have a million networks, and most of what is known of them is the same each time.
// So all is numbered and lies in slices, networks are located when they are new, and the round trips between
// a cell and a region are looked at when one of them has changed.
type Census struct {
	agents   map[string]*agent
	by       Map // by which networks are located; nil before there is one
	networks numbered[place, site]
	ways     numbered[pair, way]
	sources  numbered[source, int64] // with their requests at the last sum, in thousandths
	// units are how many networks are in each cell, of those that are known one by one.
	units map[regions.CellID]int
	stale []uint32 // the ways to look at
	sums  uint32   // how often it was summed up
	// misplaced are networks that can't be where the map has them.
	misplaced map[netip.Prefix]Misplaced
	// followed are those that are nearer to another region than their country, or were tried at one.
	followed map[netip.Prefix]*followed
	closed   map[regions.ID]time.Time // when each region was last, of those that were ever open
	turn     int                      // the network that was looked at last for that
}

type pair struct {
	cell   regions.CellID
	region regions.ID
}

// source is where requests for a model come from, and to.
type source struct {
	model regions.ModelName
	way   uint32
}

// site is where a network is.
type site struct {
	cell regions.CellID
	seen uint32 // the last sum that found requests of it, of a scout
}

type agent struct {
	region regions.ID
	cursor clients.Cursor
	read   time.Time
	blocks []block
	at     map[place]int // the blocks
}

// place is a block of addresses, or the rest of a country.
type place struct {
	prefix  netip.Prefix
	country regions.CellID
}

type block struct {
	network, way uint32
	unit, scout  bool // it is known by itself, and is one of those who try regions
	at           time.Time
	rtt          regions.Micros
	loads        []load // nil once they have faded
}

// load is how many requests came, in thousandths.
type load struct {
	source   uint32
	requests int64
}

// New is a census that knows of nobody.
func New() *Census {
	return &Census{
		agents: map[string]*agent{}, units: map[regions.CellID]int{}, misplaced: map[netip.Prefix]Misplaced{},
		followed: map[netip.Prefix]*followed{}, closed: map[regions.ID]time.Time{},
	}
}

// Cursor is up to where an agent's table was read.
func (c *Census) Cursor(name string) clients.Cursor {
	if a := c.agents[name]; a != nil {
		return a.cursor
	}
	return clients.Cursor{}
}

// Take takes a page of an agent's table.
func (c *Census) Take(now time.Time, name string, region regions.ID, p clients.Page) {
	a := c.agents[name]
	if a == nil || a.cursor.Epoch != p.Epoch {
		if a != nil {
			c.forget(a)
		}
		a = &agent{region: region, at: map[place]int{}}
		c.agents[name] = a
	}
	a.cursor, a.read = p.Cursor, now
	full := false
	for _, told := range p.Blocks {
		at := place{told.Prefix, told.Country}
		i, known := a.at[at]
		if !known {
			if len(a.blocks) >= maxBlocks {
				if full = full || !c.giveWay(a); full {
					continue
				}
			}
			i = c.enter(a, at)
		}
		b := &a.blocks[i]
		if b.rtt != told.RTT {
			c.changed(b)
		}
		b.at, b.rtt = now, told.RTT
		c.load(b, p.Models, told.Loads)
	}
}

// enter begins a block of an agent.
func (c *Census) enter(a *agent, at place) int {
	b := block{network: c.networks.hold(at), unit: clients.IsUnit(at.prefix)}
	if b.unit {
		b.scout, _ = regions.Scout(at.prefix)
	}
	if n := &c.networks.rows[b.network]; n.held == 1 {
		n.value.cell = c.locate(at)
		c.count(&b, 1)
	}
	b.way = c.ways.hold(pair{c.networks.rows[b.network].value.cell, a.region})
	c.changed(&b)
	a.at[at] = len(a.blocks)
	a.blocks = append(a.blocks, b)
	return len(a.blocks) - 1
}

// drop ends one. The last takes its place.
func (c *Census) drop(a *agent, i int) {
	b, last := &a.blocks[i], len(a.blocks)-1
	c.silence(b)
	c.changed(b)
	c.ways.release(b.way)
	if c.networks.release(b.network); c.networks.rows[b.network].held == 0 {
		c.count(b, -1)
	}
	delete(a.at, c.networks.rows[b.network].key)
	if i < last {
		*b = a.blocks[last]
		a.at[c.networks.rows[b.network].key] = i
	}
	a.blocks[last] = block{}
	a.blocks = a.blocks[:last]
}

// forget drops all of an agent.
func (c *Census) forget(a *agent) {
	for i := len(a.blocks) - 1; i >= 0; i-- {
		c.drop(a, i)
	}
}

// count has one network more or less be in its cell.
func (c *Census) count(b *block, more int) {
	if cell := c.networks.rows[b.network].value.cell; b.unit {
		if c.units[cell] += more; c.units[cell] == 0 {
			delete(c.units, cell)
		}
	}
}

// load has a block count what was told of it by model, in place of what it did: for the same models, as a rule.
func (c *Census) load(b *block, models []regions.ModelName, told []int64) {
	if b.loads == nil {
		b.loads = []load{}
	}
	at := 0
	for i, n := range told {
		if n <= 0 {
			continue
		}
		if at == len(b.loads) {
			b.loads = append(b.loads, load{source: c.sources.hold(source{models[i], b.way})})
		} else if l := &b.loads[at]; c.sources.rows[l.source].key.model != models[i] {
			c.sources.release(l.source)
			l.source = c.sources.hold(source{models[i], b.way})
		}
		b.loads[at].requests = n
		at++
	}
	for _, l := range b.loads[at:] {
		c.sources.release(l.source)
	}
	b.loads = b.loads[:at]
}

// silence has no requests come from a block any more.
func (c *Census) silence(b *block) {
	for _, l := range b.loads {
		c.sources.release(l.source)
	}
	b.loads = nil
}

// changed has the way between a block's cell and its region be looked at.
func (c *Census) changed(b *block) {
	if w := &c.ways.rows[b.way].value; b.unit && !w.stale {
		w.stale = true
		c.stale = append(c.stale, b.way)
	}
}

// locate finds the cell of a place.
func (c *Census) locate(at place) regions.CellID {
	if at.prefix.Bits() > 0 && c.by != nil {
		return c.by.Cell(at.prefix.Addr())
	}
	return cmp.Or(at.country, regions.UnknownCell)
}

// follow goes over to another map, if it is another one.
func (c *Census) follow(by Map) {
	if by == c.by {
		return
	}
	c.by = by
	clear(c.units)
	for i := range c.networks.rows {
		if n := &c.networks.rows[i]; n.held > 0 {
			n.value.cell = c.locate(n.key)
			c.count(&block{network: uint32(i), unit: clients.IsUnit(n.key.prefix)}, 1)
		}
	}
	for _, a := range c.agents {
		for i := range a.blocks {
			b := &a.blocks[i]
			cell, was := c.networks.rows[b.network].value.cell, b.way
			if c.ways.rows[was].key.cell == cell {
				continue
			}
			c.changed(b)
			b.way = c.ways.hold(pair{cell, a.region})
			c.changed(b)
			c.ways.release(was)
			for j, l := range b.loads {
				b.loads[j].source = c.sources.hold(source{c.sources.rows[l.source].key.model, b.way})
				c.sources.release(l.source)
			}
		}
	}
}

// giveWay forgets half of an agent's blocks from which no requests come any more, those first that have been
// silent for longest. It is false if there are none.
func (c *Census) giveWay(a *agent) bool {
	var silent []block
	for _, b := range a.blocks {
		if b.loads == nil {
			silent = append(silent, b)
		}
	}
	slices.SortFunc(silent, func(x, y block) int {
		p, q := &c.networks.rows[x.network].key, &c.networks.rows[y.network].key
		return cmp.Or(x.at.Compare(y.at), p.prefix.Compare(q.prefix), cmp.Compare(p.country, q.country))
	})
	for _, b := range silent[:(len(silent)+1)/2] {
		c.drop(a, a.at[c.networks.rows[b.network].key])
	}
	return len(silent) > 0
}
