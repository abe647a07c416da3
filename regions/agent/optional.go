package agent

import (
	"github.com/rhumb-lb/rhumb/regions/internal/optional/forwarding"
	"github.com/rhumb-lb/rhumb/regions/internal/optional/spilling"
)

var (
	_ forwarding.Optional = &forwarder{}
	_ spilling.Optional   = spillover{}
)
