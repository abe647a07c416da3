package pool

import (
	"cmp"
	"math"
	"math/bits"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// A stream is overdue if it has no first token after overdueFactor times the usual delay plus overdueSlack. The margin allows
// for a prefix cache miss, and for the pod reading a few other prompts first.
const (
	overdueFactor = 3
	overdueSlack  = 500 * time.Millisecond
)

// latency holds the mean latencies of a model's requests, over all its pods.
type latency struct {
	service     balance.Mean[core.Micros] // how long a request holds a slot
	steady      steadyService
	ttft        balance.Mean[core.Micros] // streamed responses only
	firstByte   balance.Mean[core.Micros] // time to first byte of all responses
	promptTTFT  balance.Mean[core.Micros] // time to first token without queueing in the pod
	promptBytes balance.Mean[int64]       // uncached prompt bytes of the streams in promptTTFT
	generating  balance.Mean[core.Micros] // time from the first token of a stream to its end
	answerBytes balance.Mean[int64]       // size of the responses that are not streamed
	largest     requestSize               // the largest prompt and output limit of any completed request
	baseline    baseline
}

// serviceTime returns the recent mean service time, or 0 if it is unknown.
func (t *latency) serviceTime() time.Duration { return t.service.Value().Duration() }

// addPrompt records that a pod took that long to read the uncached bytes of a stream's prompt.
func (t *latency) addPrompt(now time.Time, took core.Micros, uncached int, halfLife time.Duration) {
	t.promptTTFT.Add(now, took, halfLife)
	t.promptBytes.Add(now, int64(uncached), halfLife)
}

// addResponse records a completed request with the given service time. running is the part of that time which the request
// did not spend waiting behind other requests.
func (t *latency) addResponse(now time.Time, out *core.Outcome, service, running core.Micros, halfLife time.Duration) {
	if out.Parts {
		t.generating.Add(now, core.MicrosOf(out.Took-out.TTFT), halfLife)
	} else {
		t.answerBytes.Add(now, int64(out.Answer), halfLife)
		t.baseline.running[promptBucket(out.Prompt)].Add(now, running, halfLife)
	}
	t.service.Add(now, service, halfLife)
	t.steady.add(now, service, t.service.Value(), t.service.Samples(now, halfLife))
}

// recordStreamLatency records a stream's time to first byte. The model's mean TTFT excludes requests that queued inside the
// pod.
//
// For selectors, it uses only the part of that time that was spent on the request's own uncached prompt bytes,
// relative to the usual time for prompts of that size. Otherwise a pod would look slow because of a cache miss, or because
// it read other prompts first.
func (l *Lease) recordStreamLatency(now time.Time, ttft core.Micros, prompt int) {
	m := l.backend.model
	o := &l.pool.options
	l.stream.ttft = ttft
	if l.arrival.ahead == 0 && l.isTypical() {
		m.latency.ttft.Add(now, ttft, o.HalfLife)
	}
	if l.mayMiss() {
		l.recordFirstByte(now, ttft, 1)
		return
	}
	l.sampleSpeed(now, ttft)
	own, usual := l.stream.ownShare(ttft), &m.latency.baseline.ttft[sizeBucket(cmp.Or(l.stream.uncached, prompt))]
	l.recordFirstByte(now, ttft, float64(own)/float64(cmp.Or(usual.Value(), own, 1)))
	usual.Add(now, own, o.HalfLife)
}

// recordFirstByte records the latency of a response's first byte, for balancing and for slow start. took is that
// latency, and relative is its ratio to that of similar requests.
func (l *Lease) recordFirstByte(now time.Time, took core.Micros, relative float64) {
	l.state.began = true
	p := l.pool
	b := l.backend
	b.recordStart(now)
	if l.state.done {
		b.recordOvertaking(l.arrival.inFlight, l.arrival.ended+1) // the lease's own end does not count
	} else {
		b.recordOvertaking(l.arrival.inFlight, l.arrival.ended)
	}
	b.model.latency.firstByte.Add(now, took, p.options.HalfLife)
	b.ejection.record.Answered(now, permilleOf(relative), l.arrival.inFlight)
	b.stepOutlier(now, verdict.EventAnswered, &p.options)
}

// measure adds a completed request to the latency means. An outcome without a TTFT was not a generation and is ignored.
func (l *Lease) measure(now time.Time, out core.Outcome) {
	if out.TTFT <= 0 {
		return
	}
	b, m, o := l.backend, l.backend.model, &l.pool.options
	if !l.state.began && out.Parts {
		l.recordStreamLatency(now, core.MicrosOf(out.TTFT), out.Prompt)
	}
	service := l.arrival.serviceTime(out.Took)
	running := service
	if !l.state.timed {
		sample := l.arrival.ticket.Sample(b.requests.ended-1, out.Took)
		sample.Streamed = l.stream.producing
		running = min(running, core.MicrosOf(b.recordServed(now, sample, o)))
	}
	m.latency.addResponse(now, &out, service, running, o.HalfLife)
	m.loading.measure(now, &out, running, &l.arrival)
	l.recordRead()
	if withholds(&out) {
		m.speed.recordWithheld(now, l.by)
	} else if out.Parts {
		m.speed.streamed = now
	}
	relative := 1.0
	if w, ok := l.sampleWork(&out, running.Duration()); ok {
		if s, ok := l.weigh(now, w); ok {
			if l.demand.choices == 1 { // the longest of several choices decides their time, and its length is unknown
				m.speed.whole.samples.Add(now, l.by, s)
				m.speed.crowding.add(now, l.meanBatch(now), w.took.Seconds()/w.work())
				m.speed.output.Add(now, int64(s.output), o.HalfLife)
			}
			relative = l.recordPace(now, &s)
		}
	}
	if !l.state.began {
		l.recordFirstByte(now, core.MicrosOf(out.TTFT), relative)
	}
}

// firstTokenDue returns the longest normal time to first token for a prompt of which uncached bytes must be read. It
// returns 0 if the model's usual time is not known yet.
func (t *latency) firstTokenDue(uncached int) time.Duration {
	usual := t.promptTTFT.Value().Duration()
	if usual == 0 {
		return 0
	}
	if mean := t.promptBytes.Value(); mean > 0 && int64(uncached) > mean {
		usual = time.Duration(float64(usual) * float64(uncached) / float64(mean))
	}
	return overdueFactor*usual + overdueSlack
}

// prefillRate returns the prompt bytes that one of the model's pods reads per second, or 0 if unknown.
func (t *latency) prefillRate() float64 {
	took := t.promptTTFT.Value().Duration()
	if took == 0 {
		return 0
	}
	return float64(t.promptBytes.Value()) / took.Seconds()
}

// readingRate returns the prompt bytes that one of the model's pods reads per second, or 0 if that is unknown. Unlike
// prefillRate, it estimates the rate from the service time if no response was streamed.
func (t *latency) readingRate() float64 {
	service := t.serviceTime()
	if rate := t.prefillRate(); rate > 0 || service == 0 {
		return rate
	}
	return float64(t.serviceBytes()) / service.Seconds()
}

const (
	// readPerGenerated is about how many bytes of a prompt a GPU reads while it generates one byte of a response.
	readPerGenerated = 150

	// assumedAnswerBytes is the size that a model's responses are assumed to have until one has ended. It is about 200 tokens.
	assumedAnswerBytes = 800
)

// serviceBytes returns the model's mean service time in units of prompt bytes: how many bytes a pod could read in the time
// for which one request holds its slot. Only streams show how fast a pod reads, so for other responses the result is
// estimated from their size. Time spent in queues is left out, or an overload would make it seem cheap to move a request
// away from its cache.
func (t *latency) serviceBytes() int {
	measured := float64(t.promptBytes.Value()) + t.generating.Value().Duration().Seconds()*t.prefillRate()
	bySize := readPerGenerated * float64(t.answerBytes.Value())
	return cmp.Or(int(min(max(measured, bySize), maxPrefill)), readPerGenerated*assumedAnswerBytes)
}

const (
	// sizeBuckets is the number of power-of-two buckets by which latencies are grouped, by the size of the prompt. Bucket 0
	// is for unknown sizes, and the last for 4 MiB and more.
	sizeBuckets = 24

	// promptBuckets is the number of power-of-four prompt buckets for non-streamed responses.
	promptBuckets = sizeBuckets / 2
)

// baseline holds a model's mean latencies by the size of the prompt.
type baseline struct {
	// ttft is the time to first byte of streamed responses.
	ttft [sizeBuckets]balance.Mean[core.Micros]
	// running is the duration of non-streamed responses by prompt size, less any wait behind other requests inside the pod.
	running [promptBuckets]balance.Mean[core.Micros]
}

// sizeBucket returns the index under which the baseline keeps the mean latency for a prompt of n bytes. Each
// bucket covers sizes up to twice those of the previous bucket.
func sizeBucket(n int) int { return min(bits.Len(uint(max(0, n))), sizeBuckets-1) }

// promptBucket returns the index under which the baseline keeps the mean duration of responses that are not streamed, for a
// prompt of n bytes. Each bucket covers sizes up to four times those of the previous bucket.
func promptBucket(n int) int { return sizeBucket(n) / 2 }

const (
	// slowPrefill is the speed, in prompt bytes per second, at which a pod is assumed to read if no speed has been
	// measured. Together with [evict.OverdueFactor], it allows enough time for an engine that runs on CPUs.
	slowPrefill = 1000
	// smallPrompt is the size in bytes below which a prompt hardly affects a request's duration.
	smallPrompt = 1024
	// usualIfUnprecedented is the least result of [Lease.UsualWait] for a request that is much larger than any that the model
	// has served. Smaller requests say little about such a request, so it becomes overdue only after two minutes.
	usualIfUnprecedented = 2 * time.Minute / evict.OverdueFactor
)

// requestSize holds the size of a request's prompt in bytes, and the most tokens that its response may have.
type requestSize struct{ prompt, output int64 }

func sizeOf(req *core.Request) requestSize {
	return requestSize{prompt: int64(req.PromptBytes), output: cmp.Or(req.MaxTokens, math.MaxInt64)}
}

func (s *requestSize) include(other requestSize) {
	s.prompt = max(s.prompt, other.prompt)
	s.output = max(s.output, other.output)
}

// UsualWait returns how long the model's requests usually wait for output if their prompt has prompt bytes, or 0 if that is
// unknown. firstToken means that the first token ends the wait; otherwise only the whole response does. The caller treats a
// request that waits several times as long as overdue.
func (l *Lease) UsualWait(now time.Time, prompt int, firstToken bool) time.Duration {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	usual := l.measuredWait(now, prompt, firstToken)
	largest := l.backend.model.latency.largest
	showsTokens := firstToken || l.backend.facts.countsTokens(now)
	readsMore := l.prompt.size.prompt/2 > max(smallPrompt, largest.prompt)
	writesMore := !showsTokens && l.prompt.size.output/2 > largest.output
	// A pod that loads models on demand gets no canary, so nothing distinguishes a hang from a model that reasons at length.
	mayReason := !showsTokens && l.prompt.size.output == math.MaxInt64 && l.backend.pod.memory.onDemand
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
	reading := m.latency.baseline.usualTTFT(prompt)
	whole := cmp.Or(m.latency.baseline.usualWhole(prompt), m.latency.serviceTime()+slowReading(prompt))
	switch {
	case b.facts.countsTokens(now): // the counter shows output, and stops only while a prompt is read
		return cmp.Or(reading, min(whole, slowReading(prompt)))
	case m.traffic.completions == 0, m.traffic.completions < fewRequests && !b.stall.missedCanary():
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
func (t *latency) longestReading(prompt int) time.Duration {
	measured := cmp.Or(t.baseline.usualTTFT(prompt), t.baseline.usualWhole(prompt))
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
func fromNearestBucket(prompt int, means []balance.Mean[core.Micros]) time.Duration {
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

const (
	// steadyHalfLife is the half-life of the long-term mean of the service time. It spans about a thousand requests of a
	// small region.
	steadyHalfLife = 3 * time.Minute

	// chanceDeviations sets how far the recent mean of the service time can move by chance: chanceDeviations times the mean
	// deviation, divided by the square root of the number of samples. The lengths of responses have a long tail, for which
	// this is about three standard errors.
	chanceDeviations = 6

	// Directors ignore differences in service time of about 1/harmlessPart. If chance moves the recent mean by less than
	// that, the recent mean is published unchanged, because load shedding needs a current value in a surge.
	harmlessPart = 3

	// A change of less than 1/ignoredPart of the service time is not published if chance could explain it.
	ignoredPart = 5
)

// steadyService smooths the service time that a region publishes, by which directors compare the regions' speeds. In a
// small region, the lengths of a few responses can change the recent mean by half, which would move clients back and forth.
type steadyService struct {
	mean, deviation balance.Mean[core.Micros]
	value           core.Micros
}

// add records sample, one request's service time, and updates s.value. recent is the recent mean, which already includes
// sample, and recentSamples is the number of samples in that mean. The value is the long-term mean, but is kept as near to
// recent as chance can explain, so that it follows a real change promptly.
func (s *steadyService) add(now time.Time, sample, recent core.Micros, recentSamples int) {
	s.mean.Add(now, sample, steadyHalfLife)
	usual := s.mean.Value()
	s.deviation.Add(now, max(sample-usual, usual-sample), steadyHalfLife)
	chance := core.Micros(chanceDeviations * float64(s.deviation.Value()) / math.Sqrt(float64(max(1, recentSamples))))
	if chance < recent/harmlessPart {
		s.value = recent
		return
	}
	next := min(max(usual, recent-chance), recent+chance)
	if max(next-s.value, s.value-next) > min(chance, next/ignoredPart) {
		s.value = next
	}
}
