package balance

import "time"

// Mean is a time-decayed mean: each sample's weight halves every half-life.
// Unlike a per-sample EWMA it weights a burst by its size, and it needs only
// integer arithmetic. The zero value is ready to use.
type Mean[T ~int32 | ~int64] struct {
	sum     int64 // sum of sample × weight
	weight  int64
	decayed time.Time
}

// sampleWeight is the weight of a new sample: large enough to be halved ten
// times, and small enough that 10^6 one-hour samples do not overflow.
const sampleWeight = 1 << 10

// Add records a sample.
func (m *Mean[T]) Add(now time.Time, sample T, halfLife time.Duration) {
	m.decay(now, halfLife)
	m.sum += int64(sample) * sampleWeight
	m.weight += sampleWeight
}

// decay halves the total weight once per elapsed half-life, but never below the weight of half a
// sample. It keeps that remainder because after an idle period an old estimate is better than none,
// and new samples soon outweigh it.
func (m *Mean[T]) decay(now time.Time, halfLife time.Duration) {
	if m.decayed.IsZero() || halfLife <= 0 {
		m.decayed = now
		return
	}
	lives := int64(now.Sub(m.decayed) / halfLife)
	if lives <= 0 {
		return
	}
	m.decayed = m.decayed.Add(time.Duration(lives * int64(halfLife)))
	for ; lives > 0 && m.weight > sampleWeight; lives-- {
		m.sum /= 2
		m.weight /= 2
	}
}

// Samples returns the effective number of samples after decay.
func (m *Mean[T]) Samples(now time.Time, halfLife time.Duration) int {
	m.decay(now, halfLife)
	return int(m.weight / sampleWeight)
}

// Value is the mean, zero without samples.
func (m *Mean[T]) Value() T {
	if m.weight == 0 {
		return 0
	}
	return T(m.sum / m.weight)
}
