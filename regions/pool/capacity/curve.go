package capacity

import (
	"math"
	"math/bits"
)

// level holds moving averages over the completed requests that had similar positions, and so met a similar concurrency.
type level struct {
	samples  int
	position float64
	seconds  float64
	scatter  float64 // mean relative deviation of one request from the level's throughput
}

// minRound is the fewest requests in a round, and so the fewest that an average should cover.
const minRound = 8

// add records the completed request s. memory is the number of recent requests that the level's moving averages cover.
func (l *level) add(s Sample, memory int) {
	position, seconds := float64(s.Position), s.Took.Seconds()
	if l.samples > 0 {
		deviation := math.Abs(seconds*l.throughput()/position - 1)
		l.scatter += (deviation - l.scatter) / float64(min(l.samples, memory))
	}
	l.samples = min(l.samples+1, Unlimited)
	weight := 1 / float64(min(l.samples, memory))
	l.position += (position - l.position) * weight
	l.seconds += (seconds - l.seconds) * weight
}

// throughput returns the requests per second that the pod completes at this level's concurrency, by Little's law.
func (l *level) throughput() float64 { return l.position / l.seconds }

// curve is a pod's throughput by concurrency. Its levels are for the positions 1, 2, 3 to 4, 5 to 8 and so on.
type curve [14]level

func levelOf(position int) int { return min(bits.Len(uint(position-1)), len(curve{})-1) }

// knee returns the concurrency above which throughput stops rising, considering the levels up to index top. rises reports
// whether throughput was seen to rise up to that concurrency. Throughput counts as rising if it grows by about a quarter
// for each doubling of the concurrency.
//
// The search goes downward from top, because the levels nearest to top were measured last, most likely under the same workload.
func (c *curve) knee(top int) (concurrency int, rises bool) {
	best, lowest := &c[top], &c[top]
	for i := top - 1; i >= 0 && c[i].samples > 0; i-- {
		below := &c[i]
		gain := best.throughput() / below.throughput()
		if gain*gain*gain > min(2, best.position/below.position) {
			return int(math.Round(min(lowest.position, best.throughput()*below.seconds))), true
		}
		if lowest = below; gain < 1 {
			best = below
		}
	}
	return int(math.Round(lowest.position)), false
}

// hasQueue reports whether requests seem to wait inside the pod at the level with index top, because they take at least
// twice as long there as at the given concurrency.
func (c *curve) hasQueue(top, concurrency int) bool {
	return c[top].seconds >= 2*c[levelOf(concurrency)].seconds
}

// leastRunning returns how many requests must be running at once to give the throughput of the level top, by Little's law.
// The result is at most knee. The duration of one request is taken from a level well below knee, where no request waits. A
// fuller pod runs each request more slowly, so the result errs on the low side.
func (c *curve) leastRunning(top, knee int) int {
	unqueued := 0.0
	for i, l := range c[:top] {
		if l.samples > 0 && 1<<i <= knee*2/3 {
			unqueued = l.seconds
		}
	}
	return min(knee, int(c[top].throughput()*unqueued))
}
