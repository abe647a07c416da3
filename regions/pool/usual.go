package pool

import (
	"cmp"
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/balance"
)

const (
	// slowPrefill is the prompt bytes per second that count as usual without a measurement. With
	// [evict.OverdueFactor], it allows for an engine on CPUs.
	slowPrefill = 1000
	// smallPrompt is the size in bytes below which a prompt hardly affects a request's duration.
	smallPrompt = 1024
	// usualIfUnprecedented is the least usual wait of a request that is much larger than any served. Smaller ones say little
	// about it, so it is overdue only after two minutes.
	usualIfUnprecedented = 2 * time.Minute / evict.OverdueFactor
)

// requestSize holds the bytes of a prompt, and the most tokens that the response may have.
type requestSize struct{ prompt, output int64 }

func sizeOf(req *regions.Request) requestSize {
	return requestSize{prompt: int64(req.PromptBytes), output: cmp.Or(req.MaxTokens, math.MaxInt64)}
}

func (s *requestSize) include(other requestSize) {
	s.prompt = max(s.prompt, other.prompt)
	s.output = max(s.output, other.output)
}

// Usual returns how long the model's requests with a prompt of so many bytes wait for output, or 0 if that is unknown.
// firstToken means that a token would end the wait, and not only the whole response.
func (l *Lease) Usual(now time.Time, prompt int, firstToken bool) time.Duration {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	usual := l.measuredWait(now, prompt, firstToken)
	largest := l.backend.model.largest
	showsTokens := firstToken || l.backend.countsTokens(now)
	readsMore := l.size.prompt/2 > max(smallPrompt, largest.prompt)
	writesMore := !showsTokens && l.size.output/2 > largest.output
	// Such a pod gets no canary, so nothing tells a hang from a model that reasons at length.
	mayReason := !showsTokens && l.size.output == math.MaxInt64 && l.backend.pod.memory.onDemand
	if isUnprecedented := readsMore || writesMore || mayReason; isUnprecedented && usual > 0 {
		return max(usual, usualIfUnprecedented)
	}
	return usual
}

// measuredWait estimates the wait for output from the requests that the model has served.
func (l *Lease) measuredWait(now time.Time, prompt int, firstToken bool) time.Duration {
	b := l.backend
	m := l.backend.model
	missedCanary := b.stall.timedOut.After(b.stall.lastOutput)
	reading := m.baseline.usualTTFT(prompt)
	whole := cmp.Or(m.baseline.usualWhole(prompt), m.residence.Value().Duration()+slowReading(prompt))
	switch {
	case b.countsTokens(now): // only a prompt stops the counter, however long the response is
		return cmp.Or(reading, min(whole, slowReading(prompt)))
	case m.completions == 0, m.completions < fewRequests && !missedCanary:
		return 0
	case firstToken:
		return cmp.Or(reading, whole)
	default:
		return whole
	}
}

func slowReading(prompt int) time.Duration {
	return time.Duration(max(1, prompt)) * (time.Second / slowPrefill)
}

// longestReading returns the time after which a prompt no longer explains a pod's silence.
func (m *model) longestReading(prompt int) time.Duration {
	measured := cmp.Or(m.baseline.usualTTFT(prompt), m.baseline.usualWhole(prompt))
	return evict.OverdueFactor * max(measured, slowReading(prompt))
}

// usualTTFT returns the time to first token for a prompt size, or 0 if no stream was measured.
func (u *baseline) usualTTFT(prompt int) time.Duration { return fromNearestBucket(prompt, u.ttft[:]) }

// usualWhole returns the time for a response that is not streamed, or 0 if none was measured.
func (u *baseline) usualWhole(prompt int) time.Duration {
	return fromNearestBucket(prompt, u.running[:])
}

// fromNearestBucket returns the mean of the nearest bucket of prompt sizes that has one. The mean of smaller prompts is
// scaled up.
func fromNearestBucket(prompt int, means []balance.Mean[regions.Micros]) time.Duration {
	buckets := len(means)
	width := sizeBuckets / buckets
	own := sizeBucket(prompt) / width
	for distance := range buckets {
		for _, i := range [...]int{min(own+distance, buckets-1), max(own-distance, 0)} {
			if mean := means[i].Value().Duration(); mean > 0 {
				largest := max(smallPrompt, 1<<((i+1)*width-1))
				return time.Duration(float64(mean) * max(1, float64(prompt)/float64(largest)))
			}
		}
	}
	return 0
}
