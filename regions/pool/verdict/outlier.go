package verdict

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// OutlierPolicy holds the thresholds of passive health checking: slow start for new pods, ejection for errors or latency,
// and readmission. Its decisions rest on few requests, so active probes take precedence. Their results arrive as
// [EventDown] and [EventUp].
type OutlierPolicy struct {
	// SlowStart is how long an idle warming pod takes to reach full capacity.
	// Zero disables slow start.
	SlowStart time.Duration
	// FirstShare is the fraction of slots usable when slow start begins. At least one slot is
	// always usable.
	FirstShare regions.Permille
	// Errors is the number of consecutive failures that ejects a pod. Zero
	// disables ejection for errors.
	Errors int
	// Hold is the duration of the first ejection. It doubles with each further ejection, up to
	// HoldMax. One doubling is undone for each period of length Forget that the pod spends back in
	// service.
	Hold, HoldMax, Forget time.Duration
	// Slower and Excess are the thresholds for ejecting a slow pod. Its time to first byte must
	// exceed the pool's both by the ratio Slower and by the duration Excess. If Slower is zero,
	// pods are not ejected for latency.
	Slower regions.Permille
	Excess regions.Micros
	// Samples is the number of recent requests needed to evaluate a pod's
	// latency. Pods is how many pods, including this one, must have that many.
	Samples, Pods int
}

// DefaultOutlierPolicy ejects a pod after five consecutive errors. With a 10% error
// rate, only one request in 100,000 starts such a run. A pod that fails
// everything is ejected after five requests, each of which was retried
// elsewhere.
//
// A pod is slow if its median latency over eight requests is both three times the pool's and 250 ms
// longer. A smaller difference is noise or imperceptible; one long prompt running at the same time
// can double the latency. At least three pods must have samples, because with two there is no
// telling which is the outlier.
//
// The first ejection lasts 5 s, about one worker restart. The pod then gets one trial request. If
// that fails or is slow, the duration doubles, up to five minutes. With trials that far apart, a
// bad pod affects only one request in thousands. Each healthy minute undoes one doubling, so a pod
// that fails once an hour is not ejected for longer each time.
func DefaultOutlierPolicy() OutlierPolicy {
	return OutlierPolicy{
		SlowStart: 10 * time.Second, FirstShare: 100,
		Errors: 5,
		Hold:   5 * time.Second, HoldMax: 5 * time.Minute, Forget: time.Minute,
		Slower: 3000, Excess: regions.MicrosOf(250 * time.Millisecond),
		Samples: 8, Pods: 3,
	}
}

// hold returns the duration of the nth ejection.
func (p OutlierPolicy) hold(n int) time.Duration {
	hold := p.Hold
	for range n - 1 {
		if hold *= 2; hold >= p.HoldMax {
			return p.HoldMax
		}
	}
	return hold
}

// MayEject reports whether one more pod may be ejected. taking is the number of
// pods that pass their probes, including those already ejected. At most half
// may be ejected, so the last pod never is.
func MayEject(taking, ejected int) bool { return 2*(ejected+1) <= taking }

// TooManyEjected reports whether more than half of the pods are ejected, which can happen after other
// pods go down.
func TooManyEjected(taking, ejected int) bool { return 2*ejected > taking }

// Slow reports whether a pod is a latency outlier. pace is its recent time to first byte relative
// to similar requests, median is the pool's median pace, pods is the number of pods in that median,
// and typical is the pool's absolute time to first byte. One sample suffices for a pod that was
// just readmitted.
//
// The comparison is relative, so a uniformly slow pool has no outliers.
func (p OutlierPolicy) Slow(s *OutlierState, pace regions.Permille, samples int, median regions.Permille, pods int, typical regions.Micros) bool {
	if p.Slower <= 0 || !s.pod.Takes() || pods < p.Pods || median <= 0 {
		return false
	}
	ratio := int64(pace) * int64(regions.Whole) / int64(median)
	needed := p.Samples
	switch {
	case s.trial:
		needed = 1
	case p.isSevere(ratio):
		needed = min(p.Samples, severeSamples)
	}
	excess := regions.Micros(pace-median) * typical / regions.Micros(regions.Whole)
	return samples >= needed && ratio > int64(p.Slower) && excess > p.Excess
}

// Clearly reports whether a pod is severely slow: its pace relative to median exceeds twice
// [OutlierPolicy.Slower] over a full set of samples. Random variation in a saturated pool cannot explain
// that, and such a pod does so little work that ejecting it costs almost no capacity.
func (p OutlierPolicy) Clearly(pace regions.Permille, samples int, median regions.Permille) bool {
	return samples >= p.Samples && p.isSevere(int64(pace)*int64(regions.Whole)/int64(max(1, median)))
}

func (p OutlierPolicy) isSevere(ratio int64) bool { return ratio > int64(p.Slower)*severeFactor }

// [ResidencePace] treats a pod as slow from twice the pool's service time. The threshold is that high because a full batch
// slows every response. Service time needs many samples, because it is noisy: it is compared among responses whose sizes
// differ by up to a factor of two.
const (
	residenceSamples = 8
	slowResidence    = regions.Permille(2000)
	slowest          = 100 * regions.Whole // prevents overflow in products
)

// ResidencePace returns a pod's latency weight for balancing, based on service time (how long a
// request holds a slot). own and median are the relative service times of the pod and the pool. The
// weight is own/median if the pod is slow, and otherwise [regions.Whole].
func ResidencePace(own regions.Permille, samples int, median regions.Permille) regions.Permille {
	if samples < residenceSamples || median <= 0 || int64(own)*int64(regions.Whole) < int64(median)*int64(slowResidence) {
		return regions.Whole
	}
	return regions.Permille(min(int64(own)*int64(regions.Whole)/int64(median), int64(slowest)))
}

// A pod is severely slow if its latency ratio exceeds severeFactor times [OutlierPolicy.Slower]. Only
// severeSamples samples are needed to eject it, since such a pod may finish no more than three
// requests in two minutes.
const (
	severeFactor  = 2
	severeSamples = 3
)

// Median sorts paces and returns the lower median, or zero if paces is empty.
func Median[T cmp.Ordered](paces []T) T {
	if len(paces) == 0 {
		var none T
		return none
	}
	slices.Sort(paces)
	return paces[(len(paces)-1)/2]
}
