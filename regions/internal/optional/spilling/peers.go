package spilling

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// RelayedFor is how long a status that was relayed through gossip counts as evidence that its
// region is alive. It is a little over two rounds of gossip's full state exchange (push/pull),
// which runs every 20 s.
const RelayedFor = 45 * time.Second

// MayBeUp reports whether a region, which may be nil, has an address and a recent status.
func MayBeUp(peer *regions.Region, now time.Time) bool {
	return peer != nil && len(peer.Endpoints) > 0 && now.Sub(peer.Heard) < RelayedFor
}
