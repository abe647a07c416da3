package overload

import (
	"sync"
	"time"
)

// meanSeconds is the length of the periods of a [Mean].
const meanSeconds = 10

// Mean averages the durations of the current period and the previous one. The zero value is ready to use, and it is safe
// for concurrent use.
type Mean struct {
	mu      sync.Mutex
	periods [2]period
}

type period struct {
	number  int64
	sum     time.Duration
	samples int
}

// Add records a duration that has just ended.
func (m *Mean) Add(now time.Time, d time.Duration) {
	number := now.Unix() / meanSeconds
	m.mu.Lock()
	defer m.mu.Unlock()
	p := &m.periods[number&1]
	if p.number != number {
		*p = period{number: number}
	}
	p.sum += d
	p.samples++
}

// Recent returns the mean in milliseconds, and the number of durations in it.
func (m *Mean) Recent(now time.Time) (ms float64, samples int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var sum time.Duration
	for _, p := range m.periods {
		if p.number >= now.Unix()/meanSeconds-1 {
			sum += p.sum
			samples += p.samples
		}
	}
	return float64(sum.Microseconds()/int64(max(1, samples))) / 1000, samples
}
