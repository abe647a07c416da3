// Package workload holds the load model shared by the virtual-time engine and the
// live load generator, so that a seed produces the same requests in both.
package workload

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
)

// surgeRadius is the radius, in meters, of the area whose clients take part in a load surge: one
// large country or several small ones.
const surgeRadius = 2_000_000

// InSurge reports whether clients at a location take part in a surge around center.
func InSurge(center, at core.Location) bool { return latency.Distance(center, at) < surgeRadius }

// Surges reports whether f is a surge that applies to l.
func Surges(f *simulations.Fault, l *simulations.Load) bool {
	return f.Do == simulations.Surge && (f.Model == "" || f.Model == l.Model)
}

// MaxFactor returns an upper bound on the ratio of load to mean load at any location and time.
// Callers generate arrivals at this multiple of the mean rate, then drop some at random to get the
// actual rate.
func MaxFactor(d *simulations.Drill, l *simulations.Load) float64 {
	factor := 1.0
	for i := range d.Timeline {
		if f := &d.Timeline[i]; Surges(f, l) {
			factor *= max(1, f.By)
		}
	}
	if l.Shape == "diurnal" {
		factor *= l.Peak
	}
	return factor
}

// Diurnal returns the ratio of load to mean load at a location, or 1 if l is not
// diurnal. Load peaks at 14:00 solar time, and a drill starts at midnight UTC.
func Diurnal(l *simulations.Load, elapsed time.Duration, at core.Location) float64 {
	if l.Shape != "diurnal" {
		return 1
	}
	local := elapsed.Seconds()/l.Day.Seconds() + float64(at.Lon)/360e6
	return max(0, 1+(l.Peak-1)*math.Cos(2*math.Pi*(local-14.0/24)))
}

// Gap draws the time to the next arrival of a Poisson process with rate arrivals per second.
func Gap(rng *rand.Rand, rate float64) time.Duration {
	return time.Duration(rng.ExpFloat64() / rate * float64(time.Second))
}

// Length draws a token count of at least 1.
func Length(rng *rand.Rand, l simulations.Lengths) int {
	return max(1, int(l.Median*math.Exp(l.Sigma*rng.NormFloat64())))
}

// Mean returns the mean of a lognormal length distribution.
func Mean(l simulations.Lengths) float64 { return l.Median * math.Exp(l.Sigma*l.Sigma/2) }
