package preflight

import (
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Empties estimates the time until a draining region is idle. coming is how long new clients will
// keep arriving. Empties returns false if a busy model reports no service time.
//
// Service times are modeled as exponential, so the last of k requests ends after 1 + 1/2 + … + 1/k mean service
// times: 23 s for ten requests of 8 s. One long stream can outlast the estimate, and uniform requests finish
// sooner.
func Empties(models []core.ModelStatus, coming time.Duration) (time.Duration, bool) {
	last := time.Duration(0)
	for _, m := range models {
		requests := float64(m.InFlight) + float64(m.Queued)
		if requests == 0 {
			continue // assume that an idle model stays idle
		}
		if m.Residence <= 0 {
			return 0, false
		}
		mean := float64(m.Residence.Duration())
		// All slots stay busy until the queue is empty.
		running, begins := requests, 0.0
		if m.Queued > 0 {
			running, begins = max(1, float64(m.InFlight)), float64(m.Wait.Duration())
		}
		if coming > 0 {
			// Cached answers expire uniformly, so arrivals fall linearly. After x service times, e^-x of the
			// current requests remain, plus the latest arrivals.
			x := float64(coming) / mean
			running *= math.Exp(-x) + (1-math.Exp(-x)*(1+x))/x
			begins = max(begins, float64(coming))
		}
		last = max(last, time.Duration(begins+mean*harmonic(running)))
	}
	return last, true
}

// harmonic approximates 1 + 1/2 + … + 1/k for real k.
func harmonic(k float64) float64 {
	if k < 1 {
		return k // below one, k is the chance that a request remains
	}
	const euler = 0.5772
	return math.Log(k) + euler + 1/(2*k)
}
