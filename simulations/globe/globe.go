// Package globe estimates round-trip times from distance for simulations.
package globe

import (
	"time"

	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// The RTT estimate is base plus perKm for each kilometer: a linear fit to the RTTs of 5,045 region
// pairs in AWS, Google Cloud, Azure and IBM (early 2026). It deliberately differs from the formula
// with which directors estimate RTTs. Otherwise the directors' estimates would always be exact in a
// simulation, and improving their estimator would change every baseline's results.
const (
	base  = 23_400 * time.Microsecond
	perKm = 14_800 * time.Nanosecond
)

// Anywhere is the RTT at the mean distance between two random points, a quarter of the Earth's
// circumference.
const Anywhere = base + 10_008*perKm

// RTT returns the estimated round-trip time between two locations, rounded to microseconds.
func RTT(a, b core.Location) time.Duration {
	return (base + time.Duration(latency.Distance(a, b))*perKm/1000).Round(time.Microsecond)
}
