package census

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// settled is for how long regions must agree before a network is moved. No chance has it be nearer to one
	// than light allows, but a busy line may have it seem far from another, until a request some seconds later
	// is quicker. Answers are to follow within a minute, of which reading the agents takes up to 15 seconds.
	settled = 20 * time.Second
	// settledAgain is for how long measurements must speak against a move before it is undone, or another
	// takes its place. Agents keep the shortest round trip of ten to twenty minutes, so that the truth comes
	// no sooner, and whatever contradicts itself sends clients to and fro no more often than that.
	settledAgain = 5 * time.Minute
	// mostMoved is how many networks are moved to beside one region: a /16, which is about as much as a
	// database has wrong at a time. A region that makes things up gets no more.
	mostMoved = 256
)

// Corrected is a map that what is measured has corrected: [regions.CellID.Home] is where it had the clients of
// a cell before.
type Corrected interface {
	Map
	// Home is where it had an address before, and whether an operator has put it there.
	Home(addr netip.Addr) (cell regions.CellID, declared bool)
}

// Limits are where networks can be, as round trips have it.
type Limits interface {
	// Least is the shortest round trip that is possible from a cell to a region.
	Least(cell regions.CellID, region regions.ID) regions.Micros
	// Beside is the region beside which a network is that can't be in its cell, by what regions have
	// measured, and whether more than one of them says so.
	Beside(cell regions.CellID, trips []regions.Reach) (region regions.ID, agreed bool)
}

// Misplaced is a network that is nearer to a region than anybody can be who lives where the map has it.
type Misplaced struct {
	Network netip.Prefix
	Cell    regions.CellID // by the map
	Region  regions.ID     // beside which it is
	RTT     regions.Micros // to there, as measured last
	// Moved is set where it is answered as one that is beside the region.
	Moved bool
	// Since is from when on all that is measured speaks for the opposite of Moved, and Known when the
	// region's measurement was known last.
	Since, Known time.Time
}

// Misplaced finds the misplaced networks, in the order of their addresses, given where the map has them.
// Those that an operator has put somewhere are there.
//
// A network is moved after regions have agreed on it for [settled], and back when for [settledAgain] nobody
// has found it too near, or another region has ruled it out. Once its clients go to the region beside it no
// other measures them, so that its word alone has them stay.
func (c *Census) Misplaced(now time.Time, by Corrected, earth Limits) []Misplaced {
	c.follow(by)
	moved := map[regions.ID]int{}
	for _, x := range c.misplaced {
		if x.Moved {
			moved[x.Region]++
		}
	}
	for _, network := range c.suspects(earth) {
		cell, declared := by.Home(network.Addr())
		x, known := c.misplaced[network]
		if declared {
			delete(c.misplaced, network)
			continue
		}
		trips := c.trips(network)
		region, agreed := earth.Beside(cell, trips)
		if !known || !x.Moved && region != x.Region {
			x = Misplaced{Network: network, Region: region, Since: now}
		}
		x.Cell = cell
		for _, t := range trips {
			if t.Region == x.Region {
				x.RTT, x.Known = t.RTT, now
			}
		}
		// What the region does not measure any more nobody has found to be otherwise.
		stays, long := !agreed, settled
		if x.Moved {
			stays, long = region == x.Region || x.Known != now || region != "" && !agreed, settledAgain
		}
		if stays {
			x.Since = now
		}
		if ripe := now.Sub(x.Since) >= long; ripe && region != "" && moved[region] < mostMoved {
			x.Region, x.Moved, x.Since = region, true, now
			moved[region]++
		} else if region == "" && (ripe || !x.Moved) || now.Sub(x.Known) > remembered {
			delete(c.misplaced, network)
			continue
		}
		c.misplaced[network] = x
	}
	return slices.SortedFunc(maps.Values(c.misplaced), func(a, b Misplaced) int { return a.Network.Compare(b.Network) })
}

// suspects are the networks that some region is too near to, and those that were before, in order.
func (c *Census) suspects(earth Limits) []netip.Prefix {
	out := map[netip.Prefix]bool{}
	for network := range c.misplaced {
		out[network] = true
	}
	least := make([]regions.Micros, len(c.ways.rows))
	for i := range least {
		if w := &c.ways.rows[i]; w.held > 0 {
			least[i] = earth.Least(w.key.cell.Home(), w.key.region)
		}
	}
	for _, a := range c.agents {
		for i := range a.blocks {
			if b := &a.blocks[i]; b.unit && b.rtt > 0 && b.rtt < least[b.way] {
				out[c.networks.rows[b.network].key.prefix] = true
			}
		}
	}
	return slices.SortedFunc(maps.Keys(out), netip.Prefix.Compare)
}

// trips are the round trips to a network, by region.
func (c *Census) trips(network netip.Prefix) (out []regions.Reach) {
	for _, a := range c.agents {
		if i, has := a.at[place{prefix: network}]; has && a.blocks[i].rtt > 0 {
			out = withTrip(out, a.region, a.blocks[i].rtt)
		}
	}
	return out
}
