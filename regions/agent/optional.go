package agent

import (
	"github.com/rhumb-lb/rhumb/regions/internal/forwarding"
	"github.com/rhumb-lb/rhumb/regions/internal/spilling"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
	"github.com/rhumb-lb/rhumb/regions/spill"
)

var (
	_ forwarding.Optional                  = forwarder{}
	_ spilling.Optional                    = spillover{}
	_ spilling.Forwarder[place.SpillLease] = spillover{}
	_ spilling.Turn                        = (*spill.Lease)(nil)
)
