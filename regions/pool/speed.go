package pool

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

const (
	// A model's speed curve is fitted to between minSpeedSamples and maxSpeedSamples samples, all taken since the pods' speed
	// last changed. Samples are at least speedSampleEvery apart, so that one burst of requests cannot replace them all.
	maxSpeedSamples  = 128
	speedSampleEvery = 200 * time.Millisecond
	minSpeedSamples  = 5

	// A run of consecutive samples that are all slower than the curve, or all faster, counts as a change of speed if the
	// probability of such a run by chance is below chanceOfRun. A steady workload needs a run of five samples, and a
	// workload whose samples are scattered by cache hits needs about fifteen.
	chanceOfRun = 1e-5

	// samplesToRecover is how many consecutive samples at the usual speed end a slowdown. It is small because a slow region
	// gets few requests.
	samplesToRecover = 2

	// lateToken is the least time that a stream waits for its first token before the wait so far is taken as a sample. If
	// only finished waits counted, the most severe slowdowns would be the last to be noticed.
	lateToken = 2 * time.Second

	// othersMargin is how many times longer than usual a healthy pod may take to read the prompts that are ahead of a
	// stream. Any further delay counts against the pod's speed.
	othersMargin = 2

	// speedChange is the ratio by which the pods' speed must change before a new curve is published. Directors
	// plan with the published curve, so this is the hysteresis that keeps clients from oscillating.
	speedChange regions.Permille = 1300

	// A curve is a slowdown if it is slower than the usual curve by more than the ratio slowerThanUsual. A slowdown that
	// lasts for becomesUsual becomes the usual curve.
	slowerThanUsual regions.Permille = 1500
	becomesUsual                     = time.Hour

	// settledAfter is how long a published curve must last before it becomes the usual curve. Without this delay, a
	// slowdown that arrives in several small steps would be accepted as usual step by step.
	settledAfter = time.Minute

	// A curve expires after longestCurveLife without a sample, so that a region that has lost all its clients is tried
	// again. The curve of a slowdown expires after four times as long as the slowdown was observed, but no sooner than
	// shortestCurveLife.
	shortestCurveLife = 2 * time.Minute
	longestCurveLife  = 10 * time.Minute
)

// speed measures a model's time to first token by prompt size. The result is a curve, which the region publishes so that
// directors can compare the regions' speeds.
type speed struct {
	samples   []regions.TTFTPoint // oldest first
	sampled   time.Time           // when the latest sample was taken
	fresh     bool                // the latest sample has not been compared with the published curve yet
	published regions.TTFTCurve
	changed   time.Time         // when the published curve last changed
	usual     regions.TTFTCurve // the model's normal speed, against which a slowdown is measured
	slowSince time.Time         // when the current slowdown began, or zero

	delays   sender.Log[float64] // the TTFT of recent streams, as multiples of the usual curve
	atypical []sender.ID         // unusually slow or fast senders, whose streams are not sampled; see atypicalSenders
}

// sampleSpeed adds the time that the lease's stream has waited for its first token to the model's speed samples, at most
// once for each stream. It skips streams that may be queued inside their pod.
func (l *Lease) sampleSpeed(now time.Time, waited regions.Micros) {
	s := &l.backend.model.speed
	if l.stream.sampled || l.prompt.unseen == 0 || l.mayBeQueued() {
		return
	}
	sample := regions.TTFTPoint{Bytes: uint32(min(l.prompt.unseen, math.MaxInt32)), TTFT: waited}
	// The time that the pod spent on other streams' prompts says nothing about its speed, and is left out. Any delay beyond
	// what those prompts can explain does count.
	sample.TTFT = max(l.stream.ownShare(waited), waited-l.mostForOthers(sample))
	s.delays.Add(now, l.by, relativeDelay(sample, &s.usual))
	// A short prompt's time is mostly overhead, which streams do not share. Leaving time out can therefore feign a faster pod.
	seemsTooFast := sample.TTFT < waited && deviation(sample, &s.usual) < 0
	if seemsTooFast || !l.isTypical() || now.Sub(s.sampled) < speedSampleEvery {
		return
	}
	l.stream.sampled = true
	s.sampled = now
	s.fresh = true
	s.samples = append(s.samples, sample)
	if len(s.samples) > maxSpeedSamples {
		s.samples = slices.Delete(s.samples, 0, 1)
	}
}

// mostForOthers returns the longest time that a healthy pod could have spent on the prompts that were ahead of the lease's
// stream (see othersMargin). If the usual speed is unknown, it returns the sample's whole time.
func (l *Lease) mostForOthers(sample regions.TTFTPoint) regions.Micros {
	alone := regions.TTFTCurve{sample}
	_, usual := alone.Versus(&l.backend.model.speed.usual)
	if usual == 0 || l.stream.uncached == 0 {
		return sample.TTFT
	}
	return regions.Micros(othersMargin * float64(usual) * float64(l.stream.work-l.stream.uncached) / float64(l.stream.uncached))
}

// sampleLateStreams takes a speed sample from each stream that is still waiting for a late first token; see lateToken.
func (m *model) sampleLateStreams(now time.Time) {
	for _, b := range m.backends {
		for _, l := range b.streams.starting {
			if waited := now.Sub(l.arrival.at); !b.stall.stalled && waited >= max(lateToken, m.latency.firstTokenDue(l.stream.mostWork)) {
				l.sampleSpeed(now, regions.MicrosOf(waited))
			}
		}
	}
}

// forget discards the samples and the published curve, once they no longer describe the pods. It keeps the usual curve.
func (s *speed) forget() {
	s.samples = nil
	s.published = regions.TTFTCurve{}
}

// update publishes a new curve if the samples clearly differ from the published curve. It also expires an old curve, and
// finds the senders whose requests are too slow or too fast to be sampled.
func (s *speed) update(now time.Time) {
	s.atypical = atypicalSenders(s.delays.BySender(now.Add(-evidenceFor)))
	if now.Sub(s.sampled) > s.life() {
		s.forget()
	}
	if !s.fresh || len(s.samples) < minSpeedSamples {
		return
	}
	s.fresh = false
	if s.recovered() {
		s.samples = slices.Delete(s.samples, 0, len(s.samples)-samplesToRecover)
		s.published = s.usual
		s.changed = now
		s.slowSince = time.Time{}
		return
	}
	run := s.changeOfSpeed()
	if run > 0 {
		s.samples = slices.Delete(s.samples, 0, len(s.samples)-run)
	}
	if curve := fitCurve(s.samples); differ(&curve, &s.published) && (run > 0 || s.supports(&curve)) {
		s.published = curve
		s.changed = now
	}
	s.trackUsual(now)
}

// deviation returns 1 if a sample is clearly slower than the curve, -1 if it is clearly faster, and otherwise 0.
func deviation(sample regions.TTFTPoint, curve *regions.TTFTCurve) int {
	switch alone := (regions.TTFTCurve{sample}); {
	case exceeds(&alone, curve, speedChange):
		return 1
	case exceeds(curve, &alone, speedChange):
		return -1
	default:
		return 0
	}
}

// recovered reports whether a slowdown has ended: the latest samples are as fast as usual.
func (s *speed) recovered() bool {
	return !s.slowSince.IsZero() && !slices.ContainsFunc(s.samples[len(s.samples)-samplesToRecover:], func(sample regions.TTFTPoint) bool {
		return deviation(sample, &s.usual) > 0 || deviation(sample, &s.published) >= 0
	})
}

// changeOfSpeed returns the length of the run of latest samples that are all slower or all faster than the published curve.
// It returns 0 if chance could explain that run.
func (s *speed) changeOfSpeed() int {
	last := len(s.samples) - 1
	direction := deviation(s.samples[last], &s.published)
	run := 0
	for direction != 0 && run <= last && deviation(s.samples[last-run], &s.published) == direction {
		run++
	}
	if run < minSpeedSamples {
		return 0
	}
	earlier := s.samples[:len(s.samples)-run]
	alike := 0
	for _, sample := range earlier {
		if deviation(sample, &s.published) == direction {
			alike++
		}
	}
	if math.Pow(float64(alike)/float64(len(earlier)+1), float64(run)) >= chanceOfRun {
		return 0
	}
	return run
}

// supports reports whether there are enough samples to trust curve. The more the samples scatter around the curve, the more
// of them are needed.
func (s *speed) supports(curve *regions.TTFTCurve) bool {
	scattered := 0
	for _, sample := range s.samples {
		if deviation(sample, curve) != 0 {
			scattered++
		}
	}
	share := float64(scattered) / float64(len(s.samples))
	return float64(len(s.samples)) >= share*share*maxSpeedSamples
}

// trackUsual records when a slowdown begins or ends, and keeps the usual curve up to date. The published curve, which is the
// speed that directors see, becomes the usual curve once it has been unchanged for settledAfter. A slowdown must also have
// lasted for becomesUsual. If the usual curve has no prompts of comparable size, it is replaced at once.
func (s *speed) trackUsual(now time.Time) {
	if !exceeds(&s.published, &s.usual, slowerThanUsual) {
		s.slowSince = time.Time{}
	} else if s.slowSince.IsZero() {
		s.slowSince = now
	}
	settled := now.Sub(s.changed) > settledAfter && (s.slowSince.IsZero() || now.Sub(s.slowSince) > becomesUsual)
	if _, usual := s.published.Versus(&s.usual); s.published != (regions.TTFTCurve{}) && (settled || usual == 0) {
		s.usual = s.published
		s.slowSince = time.Time{}
	}
}

// life returns how long the published curve stays valid after its last sample.
func (s *speed) life() time.Duration {
	if s.slowSince.IsZero() {
		return longestCurveLife
	}
	return min(max(4*s.sampled.Sub(s.slowSince), shortestCurveLife), longestCurveLife)
}

// usualTTFT returns the time to first token that prompts of the published curve's sizes had before the current slowdown. It
// returns 0 if there is no slowdown.
func (s *speed) usualTTFT() regions.Micros {
	if s.slowSince.IsZero() {
		return 0
	}
	_, usual := s.published.Versus(&s.usual)
	return usual
}

// fitCurve sorts the samples by prompt size, divides them into groups of at least minSpeedSamples, and returns a curve with
// one point for each group.
func fitCurve(samples []regions.TTFTPoint) (curve regions.TTFTCurve) {
	sorted := slices.SortedStableFunc(slices.Values(samples), func(a, b regions.TTFTPoint) int { return cmp.Compare(a.Bytes, b.Bytes) })
	groups := min(len(sorted)/minSpeedSamples, len(curve))
	if sorted[len(sorted)-1].Bytes < 2*sorted[0].Bytes {
		groups = 1
	}
	for i := range groups {
		var sizes, times []int64
		for _, p := range sorted[i*len(sorted)/groups : (i+1)*len(sorted)/groups] {
			sizes = append(sizes, int64(p.Bytes))
			times = append(times, int64(p.TTFT))
		}
		took := regions.Micros(middleMean(times)).Duration().Round(time.Millisecond)
		curve[i] = regions.TTFTPoint{Bytes: uint32(middleMean(sizes)), TTFT: regions.MicrosOf(max(time.Millisecond, took))}
	}
	return curve
}

// middleMean sorts values in place and returns the mean of their middle half. Like the median, that mean ignores outliers.
// Unlike the median, it does not jump between the times of cache hits and those of misses.
func middleMean(values []int64) int64 {
	slices.Sort(values)
	middle := values[len(values)/4 : len(values)-len(values)/4]
	var sum int64
	for _, v := range middle {
		sum += v
	}
	return sum / int64(len(middle))
}

// differ reports whether curve is clearly slower or faster than old, or covers prompt sizes that old does not.
func differ(curve, old *regions.TTFTCurve) bool {
	for _, p := range curve {
		near := func(o regions.TTFTPoint) bool { return o.Bytes > 0 && p.Bytes/2 <= o.Bytes && o.Bytes/2 <= p.Bytes }
		if p.Bytes > 0 && !slices.ContainsFunc(old[:], near) {
			return true
		}
	}
	return exceeds(curve, old, speedChange) || exceeds(old, curve, speedChange)
}

// exceeds reports whether a is slower than b by more than the ratio.
func exceeds(a, b *regions.TTFTCurve, ratio regions.Permille) bool {
	own, theirs := a.Versus(b)
	return int64(own)*int64(regions.Whole) > int64(theirs)*int64(ratio)
}

// A request can be slow for reasons that its size does not show, such as a grammar to compile or an image to download. It
// can also be fast because the engine ignores part of it. A sender of such requests is called atypical, and its times to
// first token are left out of the model's statistics, because they say nothing about the pods.

// relativeDelay returns the sample's time to first token as a multiple of the time that curve gives for a prompt of that size.
func relativeDelay(sample regions.TTFTPoint, curve *regions.TTFTCurve) float64 {
	alone := regions.TTFTCurve{sample}
	if own, usual := alone.Versus(curve); usual > 0 {
		return float64(own) / float64(usual)
	}
	// The curve has only prompts of other sizes. They give an upper bound, since time grows at most in proportion to size.
	delay := 1.0
	for _, p := range curve {
		if p.Bytes > 0 {
			bound := float64(p.TTFT) * max(1, float64(sample.Bytes)/float64(p.Bytes))
			delay = max(delay, float64(sample.TTFT)/bound)
		}
	}
	return delay
}

// atypicalSenders returns the senders whose times to first token clearly differ from those of the others. Only the few
// slowest and the few fastest senders are considered. delays holds each sender's recent times to first token, as multiples
// of the usual time. The times of the returned senders say nothing about the pods, and are left out of the model's
// statistics.
func atypicalSenders(delays map[sender.ID][]float64) []sender.ID {
	ranked := slices.SortedFunc(maps.Keys(delays), func(a, b sender.ID) int {
		return cmp.Or(cmp.Compare(mean(delays[a]), mean(delays[b])), cmp.Compare(a, b))
	})
	slowFrom := len(ranked) - sender.Doubted(len(ranked))
	fastUntil := sender.Doubted(slowFrom)
	var rest []float64
	for _, by := range ranked[fastUntil:slowFrom] {
		rest = append(rest, delays[by]...)
	}
	return slices.DeleteFunc(slices.Delete(ranked, fastUntil, slowFrom), func(by sender.ID) bool {
		ratio := mean(delays[by]) / mean(rest)
		return max(ratio, 1/ratio) < float64(slowerThanUsual)/float64(regions.Whole)
	})
}

func mean(values []float64) float64 {
	var sum float64
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}

// isTypical reports whether the lease's time to first token counts in the model's statistics. It does not if the sender's
// requests are clearly slower or faster than those of other senders.
func (l *Lease) isTypical() bool { return !slices.Contains(l.backend.model.speed.atypical, l.by) }
