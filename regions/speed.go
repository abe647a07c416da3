package regions

import (
	"math"
	"time"
)

// Speed is how fast a region's pods serve a model, as requests have shown. It describes the pods, and not their load or the
// sizes of their requests. It changes only when the evidence clearly has. The zero value means that the speed is unknown.
type Speed struct {
	// Paces has one entry for each of four extreme ways to count a request's work. How much a prompt costs relative to a
	// response, and how much a batch slows a request, depends on the hardware and lies between these extremes.
	Paces [4]Pace `json:"Paces"`
	// Took is the time of a typical request.
	Took Micros `json:"Took"`
	// Usual is set while the pods are slower than they used to be. It is the time that the same request took before.
	Usual Micros `json:"Usual,omitempty"`
}

// Pace is the time for a unit of work.
type Pace struct {
	Time time.Duration `json:"Time"`
	// Chance is how far chance may have moved Time, as the natural logarithm of a factor.
	Chance Permille `json:"Chance"`
}

// IsKnown reports whether the speed has been measured.
func (s Speed) IsKnown() bool { return s.Took > 0 }

// Slowdown returns how many times as long as other's pods s's pods take for the same request, beyond chance. Only the factor that
// holds for every way to count work is returned, so a different mix of requests or a fuller batch is no slowdown. The result is
// 1 if s is not slower, or if either speed is unknown.
func (s Speed) Slowdown(other Speed) float64 {
	if !s.IsKnown() || !other.IsKnown() {
		return 1
	}
	least := math.Inf(1)
	for i, own := range s.Paces {
		theirs := other.Paces[i]
		chance := math.Hypot(float64(own.Chance), float64(theirs.Chance)) / float64(Whole)
		least = min(least, float64(own.Time)/float64(max(1, theirs.Time))/math.Exp(chance))
	}
	return max(1, least)
}

// SinceUsual returns how many times as long as they used to the pods take, which is 1 unless they have slowed down.
func (s Speed) SinceUsual() float64 {
	if s.Usual <= 0 {
		return 1
	}
	return max(1, float64(s.Took)/float64(s.Usual))
}

// faster returns the speed with the lower pace, or else the one that is known.
func (s Speed) faster(other Speed) Speed {
	if !s.IsKnown() || other.IsKnown() && other.Paces[0].Time < s.Paces[0].Time {
		return other
	}
	return s
}
