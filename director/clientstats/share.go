package clientstats

import (
	"math"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
)

// Elsewhere returns, per model, the fraction of recent requests that came from the prefix and did
// not go to the given region. This is the load that pinning the prefix would add to that region.
// Aggregated blocks are prorated by address count.
func (r *Reader) Elsewhere(from netip.Prefix, than core.RegionID) map[core.ModelName]float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.collector.elsewhere(r.opts.Now(), from, than)
}

func (c *Collector) elsewhere(now time.Time, from netip.Prefix, than core.RegionID) map[core.ModelName]float64 {
	all, out := map[core.ModelName]float64{}, map[core.ModelName]float64{}
	for _, a := range c.agents {
		for i := range a.blocks {
			b := &a.blocks[i]
			by := clients.Left(now.Sub(b.at))
			part := overlapFraction(c.networks.rows[b.network].key.prefix, from)
			for _, l := range b.loads {
				m, requests := c.sources.rows[l.source].key.model, float64(l.requests)*by
				if all[m] += requests; a.region != than {
					out[m] += requests * part
				}
			}
		}
	}
	for m := range out {
		out[m] /= max(1, all[m]) // thousandths of requests
	}
	return out
}

// overlapFraction returns the fraction of network's addresses that lie in block.
func overlapFraction(network, block netip.Prefix) float64 {
	if !network.Overlaps(block) {
		return 0
	}
	return math.Exp2(float64(min(0, network.Bits()-block.Bits())))
}
