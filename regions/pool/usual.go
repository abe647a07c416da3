package pool

import (
	"cmp"
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

const (
	// slowPrefill is the speed, in prompt bytes per second, at which a pod is assumed to read if no speed has been
	// measured. Together with [evict.OverdueFactor], it allows enough time for an engine that runs on CPUs.
	slowPrefill = 1000
	// smallPrompt is the size in bytes below which a prompt hardly affects a request's duration.
	smallPrompt = 1024
	// usualIfUnprecedented is the least result of [Lease.Usual] for a request that is much larger than any that the model
	// has served. Smaller requests say little about such a request, so it becomes overdue only after two minutes.
	usualIfUnprecedented = 2 * time.Minute / evict.OverdueFactor
)

// requestSize holds the size of a request's prompt in bytes, and the most tokens that its response may have.
type requestSize struct{ prompt, output int64 }

func sizeOf(req *regions.Request) requestSize {
	return requestSize{prompt: int64(req.PromptBytes), output: cmp.Or(req.MaxTokens, math.MaxInt64)}
}

func (s *requestSize) include(other requestSize) {
	s.prompt = max(s.prompt, other.prompt)
	s.output = max(s.output, other.output)
}

// Usual returns how long the model's requests usually wait for output if their prompt has prompt bytes, or 0 if that is
// unknown. firstToken means that the first token ends the wait; otherwise only the whole response does. The caller treats a
// request that waits several times as long as overdue.
func (l *Lease) Usual(now time.Time, prompt int, firstToken bool) time.Duration {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	usual := l.measuredWait(now, prompt, firstToken)
	largest := l.backend.model.largest
	showsTokens := firstToken || l.backend.countsTokens(now)
	readsMore := l.size.prompt/2 > max(smallPrompt, largest.prompt)
	writesMore := !showsTokens && l.size.output/2 > largest.output
	// A pod that loads models on demand gets no canary, so nothing distinguishes a hang from a model that reasons at length.
	mayReason := !showsTokens && l.size.output == math.MaxInt64 && l.backend.pod.memory.onDemand
	if isUnprecedented := readsMore || writesMore || mayReason; isUnprecedented && usual > 0 {
		return max(usual, usualIfUnprecedented)
	}
	return usual
}

// measuredWait estimates the usual wait for output from the requests that the model has served. prompt is the prompt's size
// in bytes, and firstToken means that the first token ends the wait. The result is 0 if the wait is unknown.
func (l *Lease) measuredWait(now time.Time, prompt int, firstToken bool) time.Duration {
	b := l.backend
	m := l.backend.model
	missedCanary := b.stall.timedOut.After(b.stall.lastOutput)
	reading := m.baseline.usualTTFT(prompt)
	whole := cmp.Or(m.baseline.usualWhole(prompt), m.residence.Value().Duration()+slowReading(prompt))
	switch {
	case b.countsTokens(now): // the counter shows output, and stops only while a prompt is read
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

// longestReading returns the longest time that a healthy pod may take to read a prompt of prompt bytes. After that time,
// the prompt no longer explains the pod's silence.
func (m *model) longestReading(prompt int) time.Duration {
	measured := cmp.Or(m.baseline.usualTTFT(prompt), m.baseline.usualWhole(prompt))
	return evict.OverdueFactor * max(measured, slowReading(prompt))
}

// usualTTFT returns the mean time to first token for a prompt of prompt bytes, or 0 if no stream has been measured.
func (u *baseline) usualTTFT(prompt int) time.Duration { return fromNearestBucket(prompt, u.ttft[:]) }

// usualWhole returns the mean time of a response that is not streamed, for a prompt of prompt bytes. It returns 0 if no
// such response has been measured.
func (u *baseline) usualWhole(prompt int) time.Duration {
	return fromNearestBucket(prompt, u.running[:])
}

// fromNearestBucket returns the mean time for a prompt of prompt bytes from means, which has one bucket for each range of
// prompt sizes. It uses the nearest bucket that has samples. If that bucket is for smaller prompts, its mean is scaled up
// in proportion to the size.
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
