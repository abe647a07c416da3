// Package histogram implements a log-linear latency histogram. It takes a few kilobytes,
// records in constant time and can be merged.
package histogram

import (
	"math"
	"math/bits"
	"time"
)

const (
	// unit is the resolution, and the width of the first buckets.
	unit = 16 * time.Microsecond
	// perDoubling is the number of buckets into which each doubling of the duration is divided.
	// With 32, a bucket's midpoint is within 1.6% of every value in the bucket. Below 512 µs (32
	// units), the buckets are one unit wide and the error is at most 8 µs; no response is that
	// fast.
	perDoubling     = 1 << perDoublingBits
	perDoublingBits = 5
	// doublings sets the histogram's range: 21 doublings from 32 units reach 2^26 units, or 18
	// minutes. Longer durations are recorded as longest.
	doublings = 21
	buckets   = perDoubling * (1 + doublings)
	longest   = unit<<(perDoublingBits+doublings) - 1
)

// Histogram counts durations. The zero value is empty.
//
// The HdrHistogram library is not used because, for this range and a precision of two significant
// digits, it would need eight times the memory (3,072 8-byte counters). Its next lower precision,
// one digit, is too coarse.
type Histogram struct {
	count  uint64
	counts [buckets]uint32
}

// Add records a duration.
func (h *Histogram) Add(d time.Duration) {
	h.count++
	h.counts[bucket(d)]++
}

// Merge adds the counts of other to h.
func (h *Histogram) Merge(other *Histogram) {
	h.count += other.count
	for i, n := range &other.counts {
		h.counts[i] += n
	}
}

// Count returns the number of recorded durations.
func (h *Histogram) Count() uint64 { return h.count }

// Quantile returns the q-quantile to within 1.6%: the midpoint of the bucket that holds rank
// ⌈q·n⌉. It returns 0 if the histogram is empty.
func (h *Histogram) Quantile(q float64) time.Duration {
	rank := max(1, uint64(math.Ceil(q*float64(h.count))))
	var below uint64
	for i, n := range &h.counts {
		if below += uint64(n); n > 0 && below >= rank {
			return middle(i)
		}
	}
	return 0
}

func bucket(d time.Duration) int {
	n := uint64(min(max(d, 0), longest) / unit)
	if n < perDoubling {
		return int(n)
	}
	// The leading bit selects the doubling, and the next five bits the bucket within it.
	shift := bits.Len64(n) - 1 - perDoublingBits
	return perDoubling*(shift+1) + int(n>>shift) - perDoubling
}

// middle returns the midpoint of bucket i.
func middle(i int) time.Duration {
	if i < perDoubling {
		return time.Duration(i)*unit + unit/2
	}
	shift := i/perDoubling - 1
	first := (i%perDoubling + perDoubling) << shift
	return time.Duration(first)*unit + unit<<shift/2
}
