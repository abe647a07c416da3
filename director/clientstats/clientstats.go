// Package clientstats collects client statistics from agents: request counts per cell and client-to-region RTTs. It
// also finds networks that should be routed differently from their GeoIP location.
package clientstats

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
)

const (
	// maxBlocks limits the address blocks stored per agent, to about 1 MB. Further blocks are ignored.
	maxBlocks = 8192
	// idleThreshold is the decayed count, in thousandths of a request, below which a block is idle.
	// A count decays to this level in a few minutes.
	idleThreshold = 100
	// rttRetention is how long an idle block's RTT is kept, as in agents. Forgetting it sooner would keep sending
	// clients back to a region that they left for its high RTT.
	rttRetention = 24 * time.Hour
	// maxReadAge is the age at which the data read from an agent is stale. It equals twelve polling intervals
	// ([Every]).
	maxReadAge = time.Minute
	// minBlocks is the number of measured address blocks needed for a country's RTT, since a single one may be
	// mislocated or on a slow link. Operator-defined cells may have fewer.
	minBlocks = 3
	// maxPrefixUse is the most that one client prefix adds to [Result.Uses] at one agent, in thousandths of a request. It is
	// the count of a request every 3 s, so a caller in a tight loop weighs no more than a neighbor who chats.
	maxPrefixUse = 10_000
	// maxCellUse keeps a false count within the range that directors accept from each other.
	maxCellUse = 1 << 36
)

// Result is a snapshot of the client statistics.
type Result struct {
	// Arrivals are decayed request counts by model and cell. It is nil if any agent's data is stale, because the
	// counts would be biased.
	Arrivals map[core.ModelName]map[core.CellID]int64
	// Came holds the same counts as Arrivals, by model and by the region that received the requests.
	Came map[core.ModelName]map[core.RegionID]int64
	// Uses holds request counts like Arrivals, but in thousandths and with a limit for each client prefix. Stale data
	// does not void it, because only the proportions within a cell matter.
	Uses map[core.ModelName]map[core.CellID]int64
	// Reaches are the cell-to-region RTTs, sorted by cell and region.
	Reaches []core.Reach
	// Unread lists the agents whose data is missing or stale.
	Unread []string
	// Misplaced lists networks whose RTT contradicts their GeoIP location.
	Misplaced []Misplaced
	// Nearer lists networks routed to a different region than their country.
	Nearer []Nearer
}

// Map maps addresses to cells. It must be immutable and comparable: a replacement is detected with ==.
type Map interface {
	Cell(addr netip.Addr) core.CellID
}

// Collector aggregates the agents' client tables. It does no I/O and reads no clock.
//
// A hundred busy regions report a million networks, mostly unchanged between polls. Keys are therefore mapped to
// slice indices, each network is located once, and a median RTT is recomputed only when a sample changes.
type Collector struct {
	agents   map[string]*agent
	by       Map // nil until the first aggregation
	networks interner[networkKey, site]
	paths    interner[pair, pathStats]
	sources  interner[source, requestCounts]
	// units counts the individually tracked client prefixes in each cell.
	units     map[core.CellID]int
	stale     []uint32 // paths whose medians must be recomputed
	sums      uint32   // number of calls to Sum
	misplaced map[netip.Prefix]Misplaced
	// tracked holds the networks that are rerouted or recently had a trial; see [Nearer].
	tracked map[netip.Prefix]*trackedNetwork
	// closed holds the last time that each region was seen not to accept all its nearest clients. It lists only regions
	// that have accepted them all at some time.
	closed     map[core.RegionID]time.Time
	scanCursor int // last network examined by Nearer
}

// pair identifies a path from a cell to a region.
type pair struct {
	cell   core.CellID
	region core.RegionID
}

// source identifies a model's requests over one cell-to-region path.
type source struct {
	model core.ModelName
	path  uint32
}

// requestCounts holds a source's request counts from the last Sum, in thousandths.
type requestCounts struct {
	requests int64
	uses     int64 // with each client prefix limited to maxPrefixUse
}

// site is a network's location.
type site struct {
	cell core.CellID
	// seen is set for networks that are routed elsewhere to measure an RTT (exploration prefixes). It is the number of
	// the last call to Sum that saw requests from the network.
	seen uint32
}

type agent struct {
	region core.RegionID
	cursor clients.Cursor
	read   time.Time
	blocks []block
	at     map[networkKey]int // index into blocks
}

// networkKey identifies an address block, or all of a country's addresses that an agent does not track separately.
type networkKey struct {
	prefix  netip.Prefix
	country core.CellID
}

// block holds one agent's statistics for one network. network and path index the interners of [Collector].
type block struct {
	network, path uint32
	// unit is set if the network is a single client prefix (/24 or /48). scout is set if it is also an exploration
	// prefix: one that directors may send to another region to measure the RTT.
	unit, scout bool
	at          time.Time
	rtt         core.Micros
	loads       []load // nil when idle
}

// load is a request count, in thousandths.
type load struct {
	source   uint32
	requests int64
}

// New returns an empty Collector.
func New() *Collector {
	return &Collector{
		agents: map[string]*agent{}, units: map[core.CellID]int{}, misplaced: map[netip.Prefix]Misplaced{},
		tracked: map[netip.Prefix]*trackedNetwork{}, closed: map[core.RegionID]time.Time{},
	}
}

// Cursor returns the read position in an agent's table.
func (c *Collector) Cursor(name string) clients.Cursor {
	if a := c.agents[name]; a != nil {
		return a.cursor
	}
	return clients.Cursor{}
}

// Take merges one page of an agent's table.
func (c *Collector) Take(now time.Time, name string, region core.RegionID, p clients.Page) {
	a := c.agents[name]
	if a == nil || a.cursor.Epoch != p.Epoch {
		if a != nil {
			c.removeAllBlocks(a)
		}
		a = &agent{region: region, at: map[networkKey]int{}}
		c.agents[name] = a
	}
	a.cursor, a.read = p.Cursor, now
	full := false
	for _, reported := range p.Blocks {
		at := networkKey{reported.Prefix, reported.Country}
		i, known := a.at[at]
		if !known {
			if len(a.blocks) >= maxBlocks {
				if full = full || !c.evictIdle(a); full {
					continue
				}
			}
			i = c.addBlock(a, at)
		}
		b := &a.blocks[i]
		if b.rtt != reported.RTT {
			c.invalidate(b)
		}
		b.at, b.rtt = now, reported.RTT
		c.setLoads(b, p.Models, reported.Loads)
	}
}

// addBlock adds a block to an agent and returns its index.
func (c *Collector) addBlock(a *agent, at networkKey) int {
	b := block{network: c.networks.acquire(at), unit: clients.IsUnit(at.prefix)}
	if b.unit {
		b.scout, _ = core.Scout(at.prefix)
	}
	if n := &c.networks.rows[b.network]; n.refs == 1 {
		n.value.cell = c.locate(at)
		c.count(&b, 1)
	}
	b.path = c.paths.acquire(pair{c.networks.rows[b.network].value.cell, a.region})
	c.invalidate(&b)
	a.at[at] = len(a.blocks)
	a.blocks = append(a.blocks, b)
	return len(a.blocks) - 1
}

// removeBlock removes block i, moving the last block into its position.
func (c *Collector) removeBlock(a *agent, i int) {
	b, last := &a.blocks[i], len(a.blocks)-1
	c.markIdle(b)
	c.invalidate(b)
	c.paths.release(b.path)
	if c.networks.release(b.network); c.networks.rows[b.network].refs == 0 {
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

func (c *Collector) removeAllBlocks(a *agent) {
	for i := len(a.blocks) - 1; i >= 0; i-- {
		c.removeBlock(a, i)
	}
}

// count adjusts the number of client prefixes in b's cell.
func (c *Collector) count(b *block, more int) {
	if cell := c.networks.rows[b.network].value.cell; b.unit {
		if c.units[cell] += more; c.units[cell] == 0 {
			delete(c.units, cell)
		}
	}
}

// setLoads replaces a block's per-model counts. It reuses entries, since the models rarely change.
func (c *Collector) setLoads(b *block, models []core.ModelName, reported []int64) {
	if b.loads == nil {
		b.loads = []load{}
	}
	at := 0
	for i, n := range reported {
		if n <= 0 {
			continue
		}
		if at == len(b.loads) {
			b.loads = append(b.loads, load{source: c.sources.acquire(source{models[i], b.path})})
		} else if l := &b.loads[at]; c.sources.rows[l.source].key.model != models[i] {
			c.sources.release(l.source)
			l.source = c.sources.acquire(source{models[i], b.path})
		}
		b.loads[at].requests = n
		at++
	}
	for _, l := range b.loads[at:] {
		c.sources.release(l.source)
	}
	b.loads = b.loads[:at]
}

func (c *Collector) markIdle(b *block) {
	for _, l := range b.loads {
		c.sources.release(l.source)
	}
	b.loads = nil
}

// invalidate schedules the RTT of b's path for recomputation.
func (c *Collector) invalidate(b *block) {
	if w := &c.paths.rows[b.path].value; b.unit && !w.stale {
		w.stale = true
		c.stale = append(c.stale, b.path)
	}
}

func (c *Collector) locate(at networkKey) core.CellID {
	if at.prefix.Bits() > 0 && c.by != nil {
		return c.by.Cell(at.prefix.Addr())
	}
	return cmp.Or(at.country, core.UnknownCell)
}

// setMap looks up the cell of every network again if the map has changed.
func (c *Collector) setMap(by Map) {
	if by == c.by {
		return
	}
	c.by = by
	clear(c.units)
	for i := range c.networks.rows {
		if n := &c.networks.rows[i]; n.refs > 0 {
			n.value.cell = c.locate(n.key)
			c.count(&block{network: uint32(i), unit: clients.IsUnit(n.key.prefix)}, 1)
		}
	}
	for _, a := range c.agents {
		for i := range a.blocks {
			b := &a.blocks[i]
			cell, was := c.networks.rows[b.network].value.cell, b.path
			if c.paths.rows[was].key.cell == cell {
				continue
			}
			c.invalidate(b)
			b.path = c.paths.acquire(pair{cell, a.region})
			c.invalidate(b)
			c.paths.release(was)
			for j, l := range b.loads {
				b.loads[j].source = c.sources.acquire(source{c.sources.rows[l.source].key.model, b.path})
				c.sources.release(l.source)
			}
		}
	}
}

// evictIdle removes the older half of an agent's idle blocks and reports whether there were any.
func (c *Collector) evictIdle(a *agent) bool {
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
		c.removeBlock(a, a.at[c.networks.rows[b.network].key])
	}
	return len(silent) > 0
}
