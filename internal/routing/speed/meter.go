// Package speed measures how fast a pod, a region or a link is, from what its finished requests have shown.
//
// A [Meter] has no clock, so its evidence lasts until newer evidence replaces it. It works on logarithms, because speeds
// differ by factors. The package has no lock or I/O.
package speed

import (
	"math"
	"time"
)

const (
	// memory is about how many of the latest samples count.
	memory = 32

	// Until samples show their own scatter, they are assumed to differ by 30 %. That assumption weighs as much as priorSamples.
	priorDeviation = 0.3
	priorSamples   = 2

	// A difference of up to sigmas standard deviations is chance.
	sigmas = 3

	// A sample is a surprise if it is beyond chance, and off by a factor of at least two.
	leastSurprise = math.Ln2
)

// Meter holds the time that a unit of work takes. The zero value has no samples.
type Meter struct {
	mean, variance float64 // of the logarithm of seconds per unit
	samples        float64
	surprise       float64 // the latest sample's distance from the mean if it was a surprise, and otherwise 0
}

// Add records that an amount of work took some time. A single surprise hardly counts. Two in a row that agree show a change
// of speed, and replace all earlier samples.
func (m *Meter) Add(work float64, took time.Duration) {
	if work <= 0 || took <= 0 {
		return
	}
	distance := math.Log(took.Seconds()/work) - m.mean
	limit := max(leastSurprise, sigmas*math.Sqrt(m.scatter()))
	isSurprise := math.Abs(distance) > limit
	switch {
	case m.samples == 0:
		*m = Meter{mean: distance, samples: 1}
	case isSurprise && distance*m.surprise > 0:
		spread := (distance - m.surprise) / 2
		*m = Meter{mean: m.mean + distance - spread, variance: spread * spread, samples: 2}
	default:
		m.samples = min(m.samples+1, memory)
		counted := min(max(distance, -limit), limit)
		step := counted / m.samples
		m.mean += step
		m.variance += (counted*(counted-step) - m.variance) / m.samples
		m.surprise = 0
		if isSurprise {
			m.surprise = distance - step
		}
	}
}

// Pace returns the typical seconds for a unit of work, or 0 without samples.
func (m *Meter) Pace() float64 {
	if m.samples == 0 {
		return 0
	}
	return math.Exp(m.mean)
}

// Samples returns about how many samples the pace rests on. It falls to 2 when a change of speed replaces the earlier ones.
func (m *Meter) Samples() float64 { return m.samples }

// IsFresh reports whether the pace rests on two samples alone: the first, or those that have shown a change of speed.
func (m *Meter) IsFresh() bool { return m.samples == 2 }

// IsInDoubt reports whether the next sample could change the pace greatly, because the latest was the first or a surprise.
func (m *Meter) IsInDoubt() bool { return m.samples == 1 || m.surprise != 0 }

// Slowdown returns the factor by which m is slower than other, beyond chance. It is 1 if m is not, or either has no samples.
func (m *Meter) Slowdown(other *Meter) float64 {
	if m.samples == 0 || other.samples == 0 {
		return 1
	}
	chance := sigmas * math.Sqrt(m.scatter()/m.samples+other.scatter()/other.samples)
	return math.Exp(max(0, m.mean-other.mean-chance))
}

// Margin returns the factor, at least 1, by which chance may have moved the pace. It is infinite without samples.
func (m *Meter) Margin() float64 { return math.Exp(sigmas * math.Sqrt(m.scatter()/m.samples)) }

// scatter returns the variance to expect of one sample.
func (m *Meter) scatter() float64 {
	return (priorSamples*priorDeviation*priorDeviation + m.samples*m.variance) / (priorSamples + m.samples)
}
