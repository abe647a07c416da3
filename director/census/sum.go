package census

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/clients"
)

// Earth is what round trips say of single networks.
type Earth interface {
	Limits
	Distances
	// Open are the regions to which the plan sends all who are nearest to them.
	Open() []regions.ID
}

// Survey is [Census.Sum] with the networks that are [Census.Misplaced] and [Census.Nearer].
func (c *Census) Survey(now time.Time, there []string, by Corrected, earth Earth) Result {
	r := c.Sum(now, there, by)
	r.Misplaced = c.Misplaced(now, by, earth)
	r.Nearer = c.Nearer(now, by, earth, earth.Open())
	return r
}

// Sum adds up what is known by now, given which agents are there and where addresses are. What others have
// said fades: their clients come to the others now.
func (c *Census) Sum(now time.Time, there []string, by Map) Result {
	c.follow(by)
	r := Result{Arrivals: map[regions.ModelName]map[regions.CellID]int64{}, Came: map[regions.ModelName]map[regions.ID]int64{}}
	for _, name := range there {
		a := c.agents[name]
		if a == nil || now.Sub(a.read) > fresh {
			r.Unread = append(r.Unread, name)
		}
	}
	c.sources.sweep()
	for i := range c.sources.rows {
		c.sources.rows[i].value = 0
	}
	c.sums++
	scouts := map[regions.CellID]int{}
	for name, a := range c.agents {
		here := slices.Contains(there, name)
		if c.fade(now, a, here, scouts); len(a.blocks) == 0 && !here {
			delete(c.agents, name)
		}
	}
	c.measure()
	r.Reaches = c.reaches(now, scouts)
	if len(r.Unread) > 0 || len(there) == 0 {
		r.Arrivals, r.Came = nil, nil
	} else {
		c.gather(&r)
	}
	c.ways.sweep()
	c.networks.sweep()
	return r
}

// fade counts an agent's requests, and forgets what is not to be remembered: of an agent that is not there
// all that has faded. Scouts are how many there are by cell from whom requests come now.
func (c *Census) fade(now time.Time, a *agent, there bool, scouts map[regions.CellID]int) {
	var at time.Time // when those blocks were read that count by as much
	by := 0.0
	for i := len(a.blocks) - 1; i >= 0; i-- { // the last takes the place of one that is dropped
		b := &a.blocks[i]
		if b.loads != nil {
			if by == 0 || b.at != at {
				at, by = b.at, clients.Left(now.Sub(b.at))
			}
			sum := int64(0)
			for _, l := range b.loads {
				n := int64(float64(l.requests) * by)
				sum += n
				c.sources.rows[l.source].value += n
			}
			if sum < faint {
				c.silence(b)
			}
		}
		// That a scout came in vain is remembered, too, or it would be sent again.
		if b.loads == nil && (!there || b.rtt == 0 && !b.scout || now.Sub(b.at) > remembered) {
			c.drop(a, i)
			continue
		}
		if b.scout && b.loads != nil {
			if s := &c.networks.rows[b.network].value; s.seen != c.sums {
				s.seen = c.sums
				scouts[s.cell]++
			}
		}
	}
}

// gather sums up the requests by cell and by region, in whole ones.
func (c *Census) gather(to *Result) {
	for i := range c.sources.rows {
		s := &c.sources.rows[i]
		if s.held == gone {
			continue
		}
		at := c.ways.rows[s.key.way].key
		if to.Arrivals[s.key.model] == nil {
			to.Arrivals[s.key.model], to.Came[s.key.model] = map[regions.CellID]int64{}, map[regions.ID]int64{}
		}
		to.Arrivals[s.key.model][at.cell] += s.value
		to.Came[s.key.model][at.region] += s.value
	}
	round(to.Arrivals)
	round(to.Came)
}

// round makes thousandths of requests whole ones.
func round[K comparable](counts map[regions.ModelName]map[K]int64) {
	for _, all := range counts {
		for key, n := range all {
			all[key] = (n + 500) / 1000
		}
	}
}
