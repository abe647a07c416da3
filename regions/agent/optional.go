package agent

import (
	"github.com/rhumb-lb/rhumb/regions/internal/forwarding"
	"github.com/rhumb-lb/rhumb/regions/internal/spilling"
)

var (
	_ forwarding.Optional = &forwarder{}
	_ spilling.Optional   = spillover{}
)
