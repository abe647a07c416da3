package agent

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
	"github.com/rhumb-lb/rhumb/regions/spill"
)

// spillover gives the proxy places in other regions.
type spillover struct{ *spill.Spiller }

// Spill implements place.Spiller.
func (s spillover) Spill(now time.Time, req regions.Request, must bool) (place.SpillLease, bool) {
	if lease, ok := s.Spiller.Spill(now, withClientName(req), must); ok {
		return lease, true
	}
	return nil, false
}
