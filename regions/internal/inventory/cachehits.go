package inventory

import (
	"net/netip"

	"github.com/rhumb-lb/rhumb/regions/internal/engine"
	"github.com/rhumb-lb/rhumb/regions/internal/hitrate"
)

// reportCacheUse passes the growth of a pod's cache counters to OnCacheUse. The first scrape is only a baseline.
func (v *Inventory) reportCacheUse(at netip.AddrPort, models []engine.Model, counters hitrate.Tokens) {
	var growth hitrate.Tokens
	v.updateAt(at, func(s *state) {
		if s.cacheCounters != nil {
			growth = counters.Since(*s.cacheCounters)
		}
		s.cacheCounters = &counters
	})
	if v.OnCacheUse == nil {
		return
	}
	for _, m := range models {
		if m.Base == "" {
			v.OnCacheUse(m.Name, growth)
		}
	}
}
