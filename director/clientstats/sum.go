package clientstats

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
)

// Earth is the latency model used to evaluate individual networks.
type Earth interface {
	Limits
	Distances
	// Open returns the regions that accept all their nearest clients.
	Open() []core.RegionID
}

// Survey returns the complete statistics: the results of [Collector.Sum], [Collector.Misplaced] and [Collector.Nearer].
func (c *Collector) Survey(now time.Time, live []string, by Corrected, model Earth) Result {
	r := c.Sum(now, live, by)
	r.Misplaced = c.Misplaced(now, by, model)
	r.Nearer = c.Nearer(now, by, model, model.Open())
	return r
}

// Sum aggregates request counts and RTTs, given the names of the live agents. Counts from departed agents decay as
// their clients move to the others.
func (c *Collector) Sum(now time.Time, live []string, by Map) Result {
	c.setMap(by)
	r := Result{Arrivals: map[core.ModelName]map[core.CellID]int64{}, Came: map[core.ModelName]map[core.RegionID]int64{}}
	for _, name := range live {
		a := c.agents[name]
		if a == nil || now.Sub(a.read) > maxReadAge {
			r.Unread = append(r.Unread, name)
		}
	}
	c.sources.sweep()
	for i := range c.sources.rows {
		c.sources.rows[i].value = requestCounts{}
	}
	c.sums++
	scouts := map[core.CellID]int{}
	for name, a := range c.agents {
		here := slices.Contains(live, name)
		if c.decay(now, a, here, scouts); len(a.blocks) == 0 && !here {
			delete(c.agents, name)
		}
	}
	c.measure()
	r.Reaches = c.reaches(now, scouts)
	c.gather(&r)
	if len(r.Unread) > 0 || len(live) == 0 {
		r.Arrivals, r.Came = nil, nil
	}
	c.paths.sweep()
	c.networks.sweep()
	return r
}

// decay accumulates an agent's decayed counts and drops expired blocks, including all idle blocks of a departed
// agent. It counts active exploration prefixes per cell in scouts.
func (c *Collector) decay(now time.Time, a *agent, live bool, scouts map[core.CellID]int) {
	var at time.Time // read time for which the decay factor is cached
	by := 0.0
	for i := len(a.blocks) - 1; i >= 0; i-- { // backwards, because removal moves the last block
		b := &a.blocks[i]
		if b.loads != nil {
			if by == 0 || b.at != at {
				at, by = b.at, clients.Left(now.Sub(b.at))
			}
			if c.addLoads(b, by) < idleThreshold {
				c.markIdle(b)
			}
		}
		// Keep an exploration prefix even without an RTT. Otherwise it would be sent to the region again.
		if b.loads == nil && (!live || b.rtt == 0 && !b.scout || now.Sub(b.at) > rttRetention) {
			c.removeBlock(a, i)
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

// addLoads adds a block's counts, decayed by a factor, to their sources, and returns their sum.
func (c *Collector) addLoads(b *block, by float64) (sum int64) {
	var reported int64
	for _, l := range b.loads {
		n := int64(float64(l.requests) * by)
		sum += n
		reported += l.requests
		c.sources.rows[l.source].value.requests += n
	}
	if b.unit && reported > maxPrefixUse {
		by *= maxPrefixUse / float64(reported)
	}
	for _, l := range b.loads {
		c.sources.rows[l.source].value.uses += int64(float64(l.requests) * by)
	}
	return sum
}

// gather totals requests by cell and by region.
func (c *Collector) gather(to *Result) {
	to.Uses = map[core.ModelName]map[core.CellID]int64{}
	for i := range c.sources.rows {
		s := &c.sources.rows[i]
		if s.refs == gone {
			continue
		}
		at := c.paths.rows[s.key.path].key
		if to.Arrivals[s.key.model] == nil {
			to.Arrivals[s.key.model], to.Came[s.key.model] = map[core.CellID]int64{}, map[core.RegionID]int64{}
			to.Uses[s.key.model] = map[core.CellID]int64{}
		}
		to.Arrivals[s.key.model][at.cell] += s.value.requests
		to.Came[s.key.model][at.region] += s.value.requests
		to.Uses[s.key.model][at.cell] = min(to.Uses[s.key.model][at.cell]+s.value.uses, maxCellUse)
	}
	round(to.Arrivals)
	round(to.Came)
}

// round converts thousandths to whole requests.
func round[K comparable](counts map[core.ModelName]map[K]int64) {
	for _, all := range counts {
		for key, n := range all {
			all[key] = (n + 500) / 1000
		}
	}
}
