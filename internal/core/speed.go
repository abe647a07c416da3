package core

import (
	"math"
	"time"
)

// Speed is how fast a region's pods serve a model, as measured on requests. It describes the pods, and not their load or the
// sizes of their requests. It changes only when the measurements clearly have. The zero value means that the speed is unknown.
type Speed struct {
	// Paces is the time per unit of work, under each of four extreme assumptions about how much work the same requests are. The
	// cost of a prompt relative to a response, and how much a batch slows a request, depend on the hardware. The true values lie
	// between those extremes.
	Paces [4]time.Duration `json:"Paces"`
	// Chance is the sampling error of the paces, as the natural logarithm of a factor.
	Chance Permille `json:"Chance"`
	// Took is the time of a typical request.
	Took Micros `json:"Took"`
	// Usual is set while the pods are slower than they used to be. It is the time that the same request took before.
	Usual Micros `json:"Usual,omitempty"`
}

// IsKnown reports whether the speed has been measured.
func (s Speed) IsKnown() bool { return s.Took > 0 }

// Slowdown returns how many times longer the same request takes on s's pods than on other's, after allowing for sampling error.
// It uses the smallest ratio of the [Speed.Paces], so a different mix of requests or a larger batch does not count as a slowdown.
// The result is 1 if s is not slower, or if either speed is unknown.
func (s Speed) Slowdown(other Speed) float64 {
	if !s.IsKnown() || !other.IsKnown() {
		return 1
	}
	least := math.Inf(1)
	for i, pace := range s.Paces {
		least = min(least, float64(pace)/float64(max(1, other.Paces[i])))
	}
	return max(1, least/s.MarginWith(other))
}

// MeanSlowdown is like [Speed.Slowdown], but uses the geometric mean of the ratios. A slow region has different batches and
// requests than a fast one, so the smallest ratio can be far too low. The mean proves nothing, since long prompts raise it too.
func (s Speed) MeanSlowdown(other Speed) float64 {
	if !s.IsKnown() || !other.IsKnown() {
		return 1
	}
	var sum float64
	for i, pace := range s.Paces {
		sum += math.Log(float64(pace) / float64(max(1, other.Paces[i])))
	}
	return max(1, math.Exp(sum/float64(len(s.Paces)))/s.MarginWith(other))
}

// LikelySlowdown returns [Speed.MeanSlowdown], limited to the square of the proven [Speed.Slowdown].
func (s Speed) LikelySlowdown(other Speed) float64 {
	proven := s.Slowdown(other)
	return min(proven*proven, s.MeanSlowdown(other))
}

// MarginWith returns the factor by which sampling error may have changed the ratio of two speeds.
func (s Speed) MarginWith(other Speed) float64 {
	return math.Exp(math.Hypot(float64(s.Chance), float64(other.Chance)) / float64(Whole))
}

// SinceUsual returns the factor by which the pods have slowed down compared with their own past, or 1 if they have not.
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
