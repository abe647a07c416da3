package census

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// calm is for how long a region must have been open again before it says something of a network where it
	// goes: until then some keep connections to where they were sent instead.
	calm = 6 * time.Minute
	// onTrial is of how many networks of a country one is on trial at a time. If none of them comes, the plan
	// expects 6 % of that country at the wrong region, where it leaves 15 % free.
	onTrial = 16
	// mostFollowed bounds the networks of which something is kept: some 25 MB, and at most 1.5 MB of the state file.
	mostFollowed = 1 << 16
	// mostLooked is how many networks are looked at each time, beside those on trial: all of two full agents,
	// and a million in five minutes.
	mostLooked = 1 << 14
)

// Nearer is a network that is answered with another region first than the rest of its country.
type Nearer struct {
	Network netip.Prefix
	Cell    regions.CellID // by the map
	Region  regions.ID     // that is measured to be nearer; empty if none is yet
	Trial   regions.ID     // where it is sent for now, to find out how near that is; empty if nowhere
}

// To is where it is sent.
func (n *Nearer) To() regions.ID { return cmp.Or(n.Trial, n.Region) }

// Distances say what a network's own round trips speak for.
type Distances interface {
	// Own are the regions to which its cell goes.
	Own(cell regions.CellID) []regions.ID
	// Nearer is the region that is nearer to it than that of its cell, given which it was; empty if none is.
	Nearer(cell regions.CellID, trips []regions.Reach, was regions.ID) regions.ID
	// Promising is one that was not tried, and may be nearer than all that have measured it; empty if none may.
	Promising(cell regions.CellID, trips []regions.Reach, tried func(regions.ID) bool) regions.ID
}

// Nearer finds the networks that are to go elsewhere than their country, in the order of their addresses: those
// that are measured to be nearer to another region, and a few at a time that may be. It leaves those that an
// operator has placed, and the [Census.Misplaced]. Open are the regions to which the plan sends all who are
// nearest to them.
//
// Directors need not tell each other: all read what a trial has shown from the agents, whoever began it.
func (c *Census) Nearer(now time.Time, by Corrected, earth Distances, open []regions.ID) []Nearer {
	c.follow(by)
	steady := c.steady(now, open)
	trials := c.age(now, by, steady)
	for _, x := range c.look(now) {
		cell, free := c.free(x.network, by)
		f := c.followed[x.network]
		if !free || f == nil && len(c.followed) >= mostFollowed {
			continue
		}
		if f == nil {
			f = &followed{cell: cell}
		}
		if next := f.judge(now, &x.sighting, earth, steady); next != "" && trials[cell] <= c.units[cell]/onTrial {
			f.try(now, next)
			trials[cell]++
		}
		if !f.idle() {
			c.followed[x.network] = f
		}
	}
	return c.nearer()
}

// steady tells the regions that are open, and have been for [calm] or since they first were.
func (c *Census) steady(now time.Time, open []regions.ID) func(regions.ID) bool {
	for region := range c.closed {
		if !slices.Contains(open, region) {
			c.closed[region] = now
		}
	}
	out := map[regions.ID]bool{}
	for _, region := range open {
		last := c.closed[region]
		c.closed[region], out[region] = last, now.Sub(last) >= calm
	}
	return func(region regions.ID) bool { return out[region] }
}

// nearer lists those of the followed networks that go elsewhere.
func (c *Census) nearer() []Nearer {
	out := make([]Nearer, 0, len(c.followed))
	for network, f := range c.followed {
		if x := (Nearer{network, f.cell, f.nearer, f.trial}); x.To() != "" {
			out = append(out, x)
		}
	}
	slices.SortFunc(out, func(a, b Nearer) int { return a.Network.Addr().Compare(b.Network.Addr()) })
	return out
}

// free is where the map has a network, and whether nothing else says where it is.
func (c *Census) free(network netip.Prefix, by Corrected) (regions.CellID, bool) {
	cell, declared := by.Home(network.Addr())
	return cell, !declared && !c.misplaced[network].Moved
}

// age ends what has lasted long enough, and counts the trials that go on, by cell.
func (c *Census) age(now time.Time, by Corrected, steady func(regions.ID) bool) map[regions.CellID]int {
	trials := map[regions.CellID]int{}
	for network, f := range c.followed {
		f.age(now, steady)
		if cell, free := c.free(network, by); !free || cell != f.cell || now.Sub(f.seen) > remembered || f.idle() {
			delete(c.followed, network)
		} else if f.trial != "" {
			trials[f.cell]++
		}
	}
	return trials
}

type looked struct {
	network netip.Prefix
	sighting
}

// look gathers the networks whose turn it is and those on trial, in order, if requests come from them.
func (c *Census) look(now time.Time) []looked {
	out := make([]looked, 0, min(mostLooked, len(c.networks.rows)))
	at := make([]int32, len(c.networks.rows)) // one more than where each is in out
	want := func(n int) {
		if at[n] == 0 {
			out = append(out, looked{network: c.networks.rows[n].key.prefix})
			at[n] = int32(len(out))
		}
	}
	for range min(mostLooked, len(at)) {
		c.turn = (c.turn + 1) % len(at)
		want(c.turn)
	}
	for network, f := range c.followed {
		if f.trial == "" {
			continue
		}
		if n, known := c.networks.of[place{prefix: network}]; known {
			want(int(n))
		}
	}
	for _, a := range c.agents {
		for i := range a.blocks {
			if b := &a.blocks[i]; b.unit && at[b.network] > 0 {
				x := &out[at[b.network]-1]
				if x.trips = withTrip(x.trips, a.region, b.rtt); b.loads != nil && now.Sub(b.at) < fresh {
					x.comes = append(x.comes, a.region)
				}
			}
		}
	}
	out = slices.DeleteFunc(out, func(x looked) bool { return x.comes == nil })
	slices.SortFunc(out, func(a, b looked) int { return a.network.Addr().Compare(b.network.Addr()) })
	return out
}

// withTrip adds what one of a region's agents says to round trips in the order of their regions: the shortest counts.
func withTrip(trips []regions.Reach, region regions.ID, rtt regions.Micros) []regions.Reach {
	i, has := slices.BinarySearchFunc(trips, region, func(t regions.Reach, id regions.ID) int { return cmp.Compare(t.Region, id) })
	if !has {
		return slices.Insert(trips, i, regions.Reach{Region: region, RTT: rtt})
	}
	if rtt > 0 && (trips[i].RTT == 0 || rtt < trips[i].RTT) {
		trips[i].RTT = rtt
	}
	return trips
}
