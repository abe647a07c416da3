package prefix

import (
	"math"
	"time"
)

// halfLife is the half-life of a [Fading] sum. It is about one pause between a user's turns, so that
// estimates follow a cache that begins to overflow within a turn or two.
const halfLife = 30 * time.Second

// Fading is a sum whose terms lose half their weight every 30 s. The zero value is an empty sum.
type Fading struct {
	sum float64
	at  time.Time
}

// Value returns the sum at now.
func (f *Fading) Value(now time.Time) float64 {
	if f.sum == 0 {
		return 0 // the time since the zero time is slow to compute
	}
	return faded(f.sum, now.Sub(f.at))
}

// faded returns what is left of a term at an age.
func faded(term float64, age time.Duration) float64 {
	if age <= 0 {
		return term
	}
	return term * math.Exp2(-float64(age)/float64(halfLife))
}

// Add adds a term.
func (f *Fading) Add(now time.Time, term float64) {
	f.sum = f.Value(now) + term
	f.at = now
}
