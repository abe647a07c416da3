package clientstats

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// reopenDelay is how long a recovered region must have been open before traffic is used to judge whether its client
	// networks follow DNS answers. Until then those clients may still hold connections to their failover region, so
	// their requests there do not show that they ignore the answers.
	reopenDelay = 6 * time.Minute
	// onTrial limits concurrent trials (see [Nearer]) to one in this many of a country's networks. Even if none of them
	// follows the answer to its trial region, only 6% of the country's load is planned for the wrong region, which fits
	// in the 15% of capacity that plans leave free.
	onTrial = 16
	// maxTracked bounds tracked networks to about 25 MB of memory and 1.5 MB of state file.
	maxTracked = 1 << 16
	// scanBatch is the number of networks examined per call of [Collector.Nearer], besides those on trial. It is twice the
	// number that one agent can report (maxBlocks). With a call every 5 s, a million networks are covered in five
	// minutes.
	scanBatch = 1 << 14
)

// Nearer is a network routed to a different region than the rest of its country, either because that
// region has a lower RTT or as a trial: a temporary reroute to measure the RTT.
type Nearer struct {
	Network netip.Prefix
	Cell    core.CellID   // according to the GeoIP map
	Region  core.RegionID // region measured to be nearer, if any
	Trial   core.RegionID // region it is temporarily sent to for measurement, if any
}

// To returns the region that the network is routed to.
func (n *Nearer) To() core.RegionID { return cmp.Or(n.Trial, n.Region) }

// Distances selects regions for a network from its measured RTTs.
type Distances interface {
	// Own returns a cell's default regions.
	Own(cell core.CellID) []core.RegionID
	// Nearer returns a region nearer to the network than its cell's default, or "". The last argument is the
	// previous result.
	Nearer(cell core.CellID, trips []core.Reach, was core.RegionID) core.RegionID
	// Promising returns an untried region that may be nearer than all measured ones, or "".
	Promising(cell core.CellID, trips []core.Reach, tried func(core.RegionID) bool) core.RegionID
}

// Nearer returns, sorted by address, the networks measured to be nearer to another region and those on trial. It
// skips networks with an operator override and those relocated by [Collector.Misplaced]. open lists the regions that
// accept all their nearest clients.
//
// Directors need not coordinate: each reads the results of all trials from the agents.
func (c *Collector) Nearer(now time.Time, by Corrected, model Distances, open []core.RegionID) []Nearer {
	c.setMap(by)
	steady := c.steady(now, open)
	trials := c.expire(now, by, steady)
	for _, x := range c.scan(now) {
		cell, free := c.movable(x.network, by)
		f := c.tracked[x.network]
		if !free || f == nil && len(c.tracked) >= maxTracked {
			continue
		}
		if f == nil {
			f = &trackedNetwork{cell: cell}
		}
		if next := f.evaluate(now, &x.observation, model, steady); next != "" && trials[cell] <= c.units[cell]/onTrial {
			f.startTrial(now, next)
			trials[cell]++
		}
		if !f.idle() {
			c.tracked[x.network] = f
		}
	}
	return c.nearer()
}

// steady returns a function that reports whether a region has been open (accepting all its nearest
// clients) for at least [reopenDelay], or without a break since it first opened.
func (c *Collector) steady(now time.Time, open []core.RegionID) func(core.RegionID) bool {
	for region := range c.closed {
		if !slices.Contains(open, region) {
			c.closed[region] = now
		}
	}
	out := map[core.RegionID]bool{}
	for _, region := range open {
		last := c.closed[region]
		c.closed[region], out[region] = last, now.Sub(last) >= reopenDelay
	}
	return func(region core.RegionID) bool { return out[region] }
}

// nearer lists the tracked networks that are currently rerouted.
func (c *Collector) nearer() []Nearer {
	out := make([]Nearer, 0, len(c.tracked))
	for network, f := range c.tracked {
		if x := (Nearer{network, f.cell, f.nearer, f.trial}); x.To() != "" {
			out = append(out, x)
		}
	}
	slices.SortFunc(out, func(a, b Nearer) int { return a.Network.Addr().Compare(b.Network.Addr()) })
	return out
}

// movable returns a network's original cell and whether it is neither overridden nor relocated.
func (c *Collector) movable(network netip.Prefix, by Corrected) (core.CellID, bool) {
	cell, declared := by.Home(network.Addr())
	return cell, !declared && !c.misplaced[network].Moved
}

// expire drops outdated state and returns the number of running trials per cell.
func (c *Collector) expire(now time.Time, by Corrected, steady func(core.RegionID) bool) map[core.CellID]int {
	trials := map[core.CellID]int{}
	for network, f := range c.tracked {
		f.expire(now, steady)
		if cell, free := c.movable(network, by); !free || cell != f.cell || now.Sub(f.seen) > rttRetention || f.idle() {
			delete(c.tracked, network)
		} else if f.trial != "" {
			trials[f.cell]++
		}
	}
	return trials
}

type scannedNetwork struct {
	network netip.Prefix
	observation
}

// scan returns, sorted, the active networks that are in the next batch or on trial.
func (c *Collector) scan(now time.Time) []scannedNetwork {
	out := make([]scannedNetwork, 0, min(scanBatch, len(c.networks.rows)))
	at := make([]int32, len(c.networks.rows)) // index into out, plus one
	want := func(n int) {
		if at[n] == 0 {
			out = append(out, scannedNetwork{network: c.networks.rows[n].key.prefix})
			at[n] = int32(len(out))
		}
	}
	for range min(scanBatch, len(at)) {
		c.scanCursor = (c.scanCursor + 1) % len(at)
		want(c.scanCursor)
	}
	for network, f := range c.tracked {
		if f.trial == "" {
			continue
		}
		if n, known := c.networks.of[networkKey{prefix: network}]; known {
			want(int(n))
		}
	}
	for _, a := range c.agents {
		for i := range a.blocks {
			if b := &a.blocks[i]; b.unit && at[b.network] > 0 {
				x := &out[at[b.network]-1]
				if x.trips = withTrip(x.trips, a.region, b.rtt); b.loads != nil && now.Sub(b.at) < maxReadAge {
					x.activeAt = append(x.activeAt, a.region)
				}
			}
		}
	}
	out = slices.DeleteFunc(out, func(x scannedNetwork) bool { return x.activeAt == nil })
	slices.SortFunc(out, func(a, b scannedNetwork) int { return a.network.Addr().Compare(b.network.Addr()) })
	return out
}

// withTrip merges an RTT into trips, which is sorted by region, keeping the minimum.
func withTrip(trips []core.Reach, region core.RegionID, rtt core.Micros) []core.Reach {
	i, has := slices.BinarySearchFunc(trips, region, func(t core.Reach, id core.RegionID) int { return cmp.Compare(t.Region, id) })
	if !has {
		return slices.Insert(trips, i, core.Reach{Region: region, RTT: rtt})
	}
	if rtt > 0 && (trips[i].RTT == 0 || rtt < trips[i].RTT) {
		trips[i].RTT = rtt
	}
	return trips
}
