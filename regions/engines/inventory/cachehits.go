package inventory

import (
	"net/netip"

	"github.com/rhumb-lb/rhumb/regions/caches/hitrate"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// reportCacheUse passes the growth of a pod's cache counters to OnCacheUse. The first scrape is only a baseline.
func (inv *Inventory) reportCacheUse(at netip.AddrPort, models []engine.Model, counters hitrate.Tokens) {
	var growth hitrate.Tokens
	inv.updateAt(at, func(s *state) {
		if s.cacheCounters != nil {
			growth = counters.Since(*s.cacheCounters)
		}
		s.cacheCounters = &counters
	})
	if inv.OnCacheUse == nil {
		return
	}
	for _, m := range models {
		if m.Base == "" {
			inv.OnCacheUse(m.Name, growth)
		}
	}
}
