package census

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// trialFor is how long a network is waited for at a region: its connections live for five minutes, and the
	// agent there tells of it after ten requests. Who does not come has a resolver that does not say for whom it asks.
	trialFor = 15 * time.Minute
	// trialAgain is when it is tried there again: the agent adds up a slow network's requests within a day.
	trialAgain = 6 * time.Hour
	// mostTried is after how many regions it is tried at no more: by four round trips it is clear where it is.
	mostTried = 4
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
	Region  regions.ID
	// Trial is set while it is sent there to find out how near that is.
	Trial bool
}

// Distances say what a network's own round trips speak for.
type Distances interface {
	// Nearer is the region that is nearer to it than that of its cell, given which it was; empty if none is.
	Nearer(cell regions.CellID, trips []regions.Reach, was regions.ID) regions.ID
	// Promising is one that was not tried, and may be nearer than all that have measured it; empty if none may.
	Promising(cell regions.CellID, trips []regions.Reach, tried func(regions.ID) bool) regions.ID
}

// followed is what is kept of a network beside what agents say, who forget with each restart.
type followed struct {
	cell          regions.CellID
	nearer, trial regions.ID
	// tried are the regions to which it was sent or came, each with when that was known last.
	tried []visit
	since time.Time // of the last trial
	seen  time.Time // when requests came last; zero if not since this process began
}

type visit struct {
	region regions.ID
	at     time.Time
}

// visit notes that a network was tried at a region.
func (f *followed) visit(now time.Time, region regions.ID) {
	if i := slices.IndexFunc(f.tried, func(v visit) bool { return v.region == region }); i >= 0 {
		f.tried[i].at = now
	} else if len(f.tried) < mostTried {
		f.tried = append(f.tried, visit{region, now})
	}
}

// visited reports whether it was of late.
func (f *followed) visited(region regions.ID) bool {
	return slices.ContainsFunc(f.tried, func(v visit) bool { return v.region == region })
}

// Nearer finds the networks that are to go elsewhere than their country, in the order of their addresses: those
// that are measured to be nearer to another region, and a few at a time that may be. It leaves those that an
// operator has placed, and the [Census.Misplaced].
//
// Directors need not tell each other: all read what a trial has shown from the agents, whoever began it.
func (c *Census) Nearer(now time.Time, by Corrected, earth Distances) []Nearer {
	c.follow(by)
	trials := c.age(now, by)
	for _, x := range c.look() {
		cell, free := c.free(x.network, by)
		f, known := c.followed[x.network]
		if !free || !known && len(c.followed) >= mostFollowed {
			continue
		}
		f.cell, f.seen, f.nearer = cell, now, earth.Nearer(cell, x.trips, f.nearer)
		for _, t := range x.trips {
			if f.visit(now, t.Region); t.Region == f.trial {
				f.trial = ""
				trials[cell]--
			}
		}
		if f.trial == "" && len(f.tried) < mostTried && trials[cell] <= c.units[cell]/onTrial {
			if f.trial = earth.Promising(cell, x.trips, f.visited); f.trial != "" {
				f.since = now
				f.visit(now, f.trial)
				trials[cell]++
			}
		}
		if known || f.nearer != "" || f.trial != "" {
			c.followed[x.network] = f
		}
	}
	return c.nearer()
}

// nearer lists those of the followed networks that go elsewhere.
func (c *Census) nearer() (out []Nearer) {
	for network, f := range c.followed {
		if region := cmp.Or(f.trial, f.nearer); region != "" {
			out = append(out, Nearer{network, f.cell, region, f.trial != ""})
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
func (c *Census) age(now time.Time, by Corrected) map[regions.CellID]int {
	trials := map[regions.CellID]int{}
	for network, f := range c.followed {
		if f.seen.IsZero() {
			f.seen = now
		}
		if now.Sub(f.since) >= trialFor {
			f.trial = ""
		}
		f.tried = slices.DeleteFunc(f.tried, func(v visit) bool { return now.Sub(v.at) >= trialAgain })
		if cell, free := c.free(network, by); !free || cell != f.cell || now.Sub(f.seen) > remembered || f.nearer == "" && now.Sub(f.since) >= trialAgain {
			delete(c.followed, network)
			continue
		}
		if c.followed[network] = f; f.trial != "" {
			trials[f.cell]++
		}
	}
	return trials
}

// looked is a network with the shortest round trip to each region that it came to, 0 where none is known.
type looked struct {
	network netip.Prefix
	trips   []regions.Reach
	active  bool
}

// look gathers the networks whose turn it is and those on trial, in order, if requests come from them.
func (c *Census) look() []looked {
	var out []looked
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
				x.trips, x.active = withTrip(x.trips, a.region, b.rtt), x.active || b.loads != nil
			}
		}
	}
	out = slices.DeleteFunc(out, func(x looked) bool { return !x.active })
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
