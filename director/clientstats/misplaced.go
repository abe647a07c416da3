package clientstats

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// moveDelay is how long two regions' measurements must agree before a network is relocated. The delay is needed
	// because congestion can briefly inflate the RTT that the second region measures, although noise cannot make an RTT
	// impossibly low. Even with up to 15 s added by polling, DNS answers change within a minute.
	moveDelay = 20 * time.Second
	// revertDelay is how long measurements must contradict a relocation before it is undone or replaced, which
	// limits flapping. Agents keep the minimum RTT over 10 to 20 minutes, so a shorter delay would gain little.
	revertDelay = 5 * time.Minute
	// maxMoved limits the networks relocated to one region, and so the traffic that a region can
	// attract with false RTTs. 256 networks make a /16, the typical size of a GeoIP database error.
	maxMoved = 256
)

// Corrected is a [Map] with measured corrections applied. [core.CellID.Home] maps a corrected
// cell back to the original one.
type Corrected interface {
	Map
	// Home returns an address's cell before corrections, and whether an operator override set it.
	Home(addr netip.Addr) (cell core.CellID, declared bool)
}

// Limits checks network locations against physical limits on RTT.
type Limits interface {
	// Least returns the lowest physically possible RTT from a cell to a region.
	Least(cell core.CellID, region core.RegionID) core.Micros
	// Beside returns the region nearest to a network whose RTTs rule out its cell, and whether a second region
	// corroborates that.
	Beside(cell core.CellID, trips []core.Reach) (region core.RegionID, agreed bool)
}

// Misplaced is a network whose RTT to a region is impossibly low for its GeoIP location.
type Misplaced struct {
	Network netip.Prefix  `json:"Network"`
	Cell    core.CellID   `json:"Cell"`   // according to the GeoIP map
	Region  core.RegionID `json:"Region"` // the region it is close to
	RTT     core.Micros   `json:"RTT"`    // latest RTT to Region
	// Moved is set if the network is routed as if it were located at Region.
	Moved bool `json:"Moved"`
	// Since is when measurements began to consistently call for a change: for relocating the network if Moved is false,
	// or for undoing or replacing the relocation if it is true. Known is when Region last had an RTT for the network.
	Since time.Time `json:"Since"`
	Known time.Time `json:"Known"`
}

// Misplaced returns the mislocated networks, sorted by address. Networks with an operator override are exempt.
//
// A network is relocated once regions agree for [moveDelay], and restored once measurements contradict that for
// [revertDelay]. After relocation only the new region measures the network, so that region's reports are enough to
// keep it there.
func (c *Collector) Misplaced(now time.Time, by Corrected, model Limits) []Misplaced {
	c.setMap(by)
	moved := map[core.RegionID]int{}
	for _, x := range c.misplaced {
		if x.Moved {
			moved[x.Region]++
		}
	}
	for _, network := range c.suspects(model) {
		cell, declared := by.Home(network.Addr())
		x, known := c.misplaced[network]
		if declared {
			delete(c.misplaced, network)
			continue
		}
		trips := c.trips(network)
		region, agreed := model.Beside(cell, trips)
		if !known || !x.Moved && region != x.Region {
			x = Misplaced{Network: network, Region: region, Since: now}
		}
		x.Cell = cell
		for _, t := range trips {
			if t.Region == x.Region {
				x.RTT, x.Known = t.RTT, now
			}
		}
		// A missing measurement is not evidence against a relocation.
		stays, long := !agreed, moveDelay
		if x.Moved {
			stays, long = region == x.Region || x.Known != now || region != "" && !agreed, revertDelay
		}
		if stays {
			x.Since = now
		}
		if ripe := now.Sub(x.Since) >= long; ripe && region != "" && moved[region] < maxMoved {
			x.Region, x.Moved, x.Since = region, true, now
			moved[region]++
		} else if region == "" && (ripe || !x.Moved) || now.Sub(x.Known) > rttRetention {
			delete(c.misplaced, network)
			continue
		}
		c.misplaced[network] = x
	}
	return slices.SortedFunc(maps.Values(c.misplaced), func(a, b Misplaced) int { return a.Network.Compare(b.Network) })
}

// suspects returns, sorted, the networks with an impossibly low RTT and those already flagged.
func (c *Collector) suspects(model Limits) []netip.Prefix {
	out := map[netip.Prefix]bool{}
	for network := range c.misplaced {
		out[network] = true
	}
	least := make([]core.Micros, len(c.paths.rows))
	for i := range least {
		if w := &c.paths.rows[i]; w.refs > 0 {
			least[i] = model.Least(w.key.cell.Home(), w.key.region)
		}
	}
	for _, a := range c.agents {
		for i := range a.blocks {
			if b := &a.blocks[i]; b.unit && b.rtt > 0 && b.rtt < least[b.path] {
				out[c.networks.rows[b.network].key.prefix] = true
			}
		}
	}
	return slices.SortedFunc(maps.Keys(out), netip.Prefix.Compare)
}

// trips returns a network's RTT to each region.
func (c *Collector) trips(network netip.Prefix) (out []core.Reach) {
	for _, a := range c.agents {
		if i, has := a.at[networkKey{prefix: network}]; has && a.blocks[i].rtt > 0 {
			out = withTrip(out, a.region, a.blocks[i].rtt)
		}
	}
	return out
}
