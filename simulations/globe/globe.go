// Package globe says how far places are from each other in simulated worlds, where nobody has measured it.
package globe

import (
	"time"

	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/regions"
)

// One line through the round trips of 5,045 pairs of regions of AWS, Google Cloud, Azure and IBM (early 2026).
// It is not the directors' estimate on purpose: in a world made by that one they would never guess wrong, and
// each better guess would be another world for all that Rhumb is compared with.
const (
	base  = 23_400 * time.Microsecond
	perKm = 14_800 * time.Nanosecond
)

// Anywhere is the round trip over the mean distance of two random places, a quarter of the way round.
const Anywhere = base + 10_008*perKm

// RTT is the round trip between two places, in whole microseconds.
func RTT(a, b regions.Location) time.Duration {
	return (base + time.Duration(latency.Distance(a, b))*perKm/1000).Round(time.Microsecond)
}
