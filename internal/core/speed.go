package core

import (
	"math"
	"time"
)

// Speed is how fast a region's pods serve a model, as requests have shown. It describes the pods, and not their load or the
// sizes of their requests. It changes only when the evidence clearly has. The zero value means that the speed is unknown.
type Speed struct {
	// Paces is the time for a unit of work, for each of four extreme ways to count the work of the same requests. How much a
	// prompt costs relative to a response, and how much a batch slows a request, depends on the hardware and lies between them.
	Paces [4]time.Duration `json:"Paces"`
	// Chance is how far chance may have moved the paces, as the natural logarithm of a factor.
	Chance Permille `json:"Chance"`
	// Took is the time of a typical request.
	Took Micros `json:"Took"`
	// Usual is set while the pods are slower than they used to be. It is the time that the same request took before.
	Usual Micros `json:"Usual,omitempty"`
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
	for i, pace := range s.Paces {
		least = min(least, float64(pace)/float64(max(1, other.Paces[i])))
	}
	return max(1, least/math.Exp(s.chanceWith(other)))
}

// LikelySlowdown is like [Speed.Slowdown], but takes the mean of the ways to count work. A slow region has fuller batches and other
// requests than a fast one, so the proven factor can be far too low. The result is at most the square of that factor.
func (s Speed) LikelySlowdown(other Speed) float64 {
	proven := s.Slowdown(other)
	if proven == 1 {
		return 1
	}
	var sum float64
	for i, pace := range s.Paces {
		sum += math.Log(float64(pace) / float64(max(1, other.Paces[i])))
	}
	return min(proven*proven, math.Exp(sum/float64(len(s.Paces))-s.chanceWith(other)))
}

func (s Speed) chanceWith(other Speed) float64 {
	return math.Hypot(float64(s.Chance), float64(other.Chance)) / float64(Whole)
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
	if !s.IsKnown() || other.IsKnown() && other.Paces[0] < s.Paces[0] {
		return other
	}
	return s
}
