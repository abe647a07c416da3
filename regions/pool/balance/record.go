package balance

import (
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Record is the recent times to first byte of one model on one pod, by which [Lanes] and [PeakEWMA] choose. It stores each
// as a ratio to the pool's time for requests of similar size. The zero value has no samples.
type Record struct {
	recent  [recentSamples]sample // ring buffer
	count   int                   // total samples added
	pending int                   // requests awaiting their first byte

	cost  float64 // peak EWMA of relative latency
	stamp time.Time

	cached cachedPace
}

// cachedPace caches the result of paceAt, since most pods do not change between
// two requests.
type cachedPace struct {
	count, inFlight int
	when            time.Time
	pace            core.Permille
	known           bool
}

// cacheTTL is the lifetime of a cachedPace. It is short compared with sampleAge, so the cache keeps
// an expired sample in use only briefly.
const cacheTTL = time.Second

// sample is one request's time to first byte, relative to the pool's mean for
// similar requests.
type sample struct {
	pace     core.Permille
	inFlight int // other requests on the pod when this one was assigned
	at       time.Time
}

const (
	// recentSamples is the history length per pod: two full batches of an 8-slot
	// pod, enough that two or three outliers do not move the median.
	recentSamples = 16

	// sampleAge is how long a sample is used for balancing. A slow pod is avoided only until its
	// samples expire. It then gets one request, which reveals whether it has recovered.
	sampleAge = 30 * time.Second

	// failurePace is the relative latency recorded for a failed request, so that
	// a pod that fails immediately does not look fast. Ten times the mean ranks
	// it behind any usable pod.
	failurePace = 10 * core.Whole

	// decay is the time constant of the peak EWMA, as in linkerd. A peak falls
	// to about a third in ten seconds.
	decay = 10 * time.Second
)

// Claimed counts a new request as awaiting its first byte.
func (r *Record) Claimed() { r.pending++ }

// Answered records a request's relative time to first byte. inFlight is the
// number of other requests that were on the pod when it was assigned.
func (r *Record) Answered(now time.Time, pace core.Permille, inFlight int) {
	r.Dropped()
	r.add(now, pace, inFlight)
}

// Failed records a failure caused by the pod. waited is true if the request was
// still awaiting its first byte.
func (r *Record) Failed(now time.Time, inFlight int, waited bool) {
	if waited {
		r.Dropped()
	}
	r.add(now, failurePace, inFlight)
}

// Forget clears the latency history but keeps the count of pending requests.
func (r *Record) Forget() { *r = Record{pending: r.pending} }

// Dropped removes a pending request without recording a sample.
func (r *Record) Dropped() { r.pending = max(0, r.pending-1) }

// Waited returns the number of requests awaiting their first byte.
func (r *Record) Waited() int { return r.pending }

func (r *Record) add(now time.Time, pace core.Permille, inFlight int) {
	r.recent[r.count%recentSamples] = sample{pace, inFlight, now}
	r.count++
	r.observe(now, float64(pace))
}

// observe updates the peak EWMA, which rises immediately and falls gradually.
func (r *Record) observe(now time.Time, pace float64) {
	if pace > r.cost {
		r.cost = pace
	} else {
		w := math.Exp(-float64(max(0, now.Sub(r.stamp))) / float64(decay))
		r.cost = r.cost*w + pace*(1-w)
	}
	r.stamp = now
}

// peak returns the peak EWMA at now. Without new samples it decays to zero, so
// that the pod is tried again.
func (r *Record) peak(now time.Time) float64 {
	if r == nil || r.cost == 0 {
		return 0
	}
	return r.cost * math.Exp(-float64(max(0, now.Sub(r.stamp)))/float64(decay))
}

// nearestSamples is how many samples are used to estimate a pod's latency at a given load. The
// samples taken at the most similar loads are chosen. A median of five tolerates two outliers.
const nearestSamples = 5

// paceAt returns the median relative latency observed with about inFlight other
// requests on the pod, or false without recent samples.
func (r *Record) paceAt(now time.Time, inFlight int) (core.Permille, bool) {
	if r == nil {
		return 0, false
	}
	f := &r.cached
	if f.count != r.count || f.inFlight != inFlight || now.Sub(f.when) >= cacheTTL {
		*f = cachedPace{count: r.count, inFlight: inFlight, when: now}
		f.pace, f.known = r.nearest(now, inFlight)
	}
	return f.pace, f.known
}

func (r *Record) nearest(now time.Time, inFlight int) (core.Permille, bool) {
	var buf [recentSamples]sample
	fresh := buf[:0]
	for _, s := range r.recent[:min(r.count, recentSamples)] {
		if now.Sub(s.at) <= sampleAge {
			fresh = append(fresh, s)
		}
	}
	if len(fresh) == 0 {
		return 0, false
	}
	slices.SortFunc(fresh, func(a, b sample) int { return distance(a.inFlight, inFlight) - distance(b.inFlight, inFlight) })
	near := fresh[:min(len(fresh), nearestSamples)]
	slices.SortFunc(near, func(a, b sample) int { return int(a.pace) - int(b.pace) })
	return near[len(near)/2].pace, true
}

func distance(a, b int) int { return max(a-b, b-a) }
