package faults

import (
	"slices"
	"time"
)

// fault is one event that a fleet must survive.
type fault struct {
	name   string
	inject action
	hosts  []string
}

var (
	isolate = partitionFrom(allHosts...)

	onePod     = paris.pods[:1]
	twoPods    = paris.pods[:2] // as on one machine
	oneGateway = paris.gateways[:1]
	// rhumb connect knows only the first director.
	oneDirector = directors[:1]
)

// catalog lists the faults. A drain's hosts are the directors, because it needs them.
var catalog = []fault{
	{"kill-pod", kill, onePod},
	{"kill-two-pods", kill, twoPods},
	{"kill-all-pods", kill, paris.pods},
	{"kill-target-pods", kill, frankfurt.pods},
	{"freeze-pod", freeze, onePod},
	{"freeze-all-pods", freeze, paris.pods},
	{"stall-pod", stall, onePod},
	{"stall-all-pods", stall, paris.pods},
	{"stall-target-pods", stall, frankfurt.pods},
	{"break-pod", breakPods, onePod},
	{"break-all-pods", breakPods, paris.pods},
	{"break-two-regions", breakPods, slices.Concat(paris.pods, frankfurt.pods)},
	{"partition-two-pods", isolate, twoPods},

	{"kill-gateway", kill, oneGateway},
	{"kill-region", kill, paris.hosts()},
	{"kill-target-gateway", kill, frankfurt.gateways},
	{"freeze-gateway", freeze, oneGateway},
	{"freeze-target-gateway", freeze, frankfurt.gateways},
	{"partition-gateway", isolate, oneGateway},
	{"partition-gateway-from-pods", partitionFrom(paris.pods...), oneGateway},
	{"partition-region", isolate, paris.hosts()},
	{"partition-region-from-target", partitionFrom(frankfurt.gateways...), paris.gateways},

	{"kill-directors", kill, directors},
	{"freeze-director", freeze, oneDirector},
	{"partition-director-from-fleet", partitionFrom(without(allHosts, viaConnect)...), oneDirector},

	{"kill-provider", kill, providerSpec.pods},
	{"freeze-provider", freeze, providerSpec.pods},
	{"stall-provider", stall, providerSpec.pods},
	{"break-provider", breakPods, providerSpec.pods},
	{"partition-provider", isolate, providerSpec.pods},

	{"drain-region", drain(paris, "--by 6s"), directors},
	{"drain-target", drain(frankfurt, ""), directors},
	{"upgrade-region", upgrade, paris.hosts()},
	{"upgrade-target", upgrade, frankfurt.gateways},

	{"kill-pods-in-turn", inTurn(kill, 2*time.Second), paris.pods},
	{"freeze-pods-in-turn", inTurn(freeze, 3750*time.Millisecond), paris.pods},
}
