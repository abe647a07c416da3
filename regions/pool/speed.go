package pool

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/tenants/sender"
)

const (
	// The curve is fitted to at most maxSpeedSamples, taken since the pods' speed last changed. They are at least
	// speedSampleEvery apart, so that a burst cannot replace them all.
	maxSpeedSamples  = 128
	speedSampleEvery = 200 * time.Millisecond
	minSpeedSamples  = 5

	// A run of samples that are all slower than the curve, or all faster, is a change of speed if its probability
	// is below chanceOfRun. Steady workloads need a run of five, and those where cache hits scatter the samples
	// need about fifteen.
	chanceOfRun = 1e-5

	// samplesToRecover is how many samples at the usual speed end a slowdown. A slow region gets few requests.
	samplesToRecover = 2

	// lateToken is how long a stream waits for its first token before the wait counts as a sample. Otherwise a
	// severe slowdown would be the last to be noticed.
	lateToken = 2 * time.Second

	// othersMargin is how many times their usual time the prompts of other streams may take on a healthy pod.
	othersMargin = 2

	// speedChange is the ratio by which the pods' speed must change before a new curve is published. Directors
	// plan with the published curve, so this is the hysteresis that keeps clients from oscillating.
	speedChange regions.Permille = 1300

	// slowerThanUsual is the ratio to the usual curve beyond which a curve is a slowdown. One that lasts for
	// becomesUsual is the new normal.
	slowerThanUsual regions.Permille = 1500
	becomesUsual                     = time.Hour

	// settledAfter is how long a curve must last to become the usual one. A slowdown arrives in several steps,
	// none of which need be large.
	settledAfter = time.Minute

	// A curve expires after longestCurveLife without a sample, so that a region that has lost all its clients
	// is tried again. A slowdown expires after four times as long as it was observed, and no sooner than
	// shortestCurveLife.
	shortestCurveLife = 2 * time.Minute
	longestCurveLife  = 10 * time.Minute
)

// speed measures a model's time to first token by prompt size.
type speed struct {
	samples   []regions.TTFTPoint // oldest first
	sampled   time.Time           // when the last was taken
	fresh     bool                // update has not seen that sample
	published regions.TTFTCurve
	changed   time.Time         // when it was published
	usual     regions.TTFTCurve // the last settled curve that was no slowdown
	slowSince time.Time         // when the current slowdown began, or zero

	delays   sender.Log[float64] // of recent streams, relative to usual
	atypical []sender.ID         // senders whose streams are not sampled
}

// sampleSpeed records, once for each stream, how long it has waited for its first token. Streams that are queued
// in their pod are left out.
func (l *Lease) sampleSpeed(now time.Time, waited regions.Micros) {
	s := &l.backend.model.speed
	if l.sampled || l.unseen == 0 || l.mayBeQueued() {
		return
	}
	sample := regions.TTFTPoint{Bytes: uint32(min(l.unseen, math.MaxInt32)), TTFT: waited}
	// The time that the pod spent on other prompts says nothing about its speed. A delay that those prompts
	// cannot explain does.
	sample.TTFT = max(l.ownShare(waited), waited-l.mostForOthers(sample))
	s.delays.Add(now, l.by, relativeDelay(sample, &s.usual))
	if !l.typical() || now.Sub(s.sampled) < speedSampleEvery {
		return
	}
	l.sampled = true
	s.sampled = now
	s.fresh = true
	s.samples = append(s.samples, sample)
	if len(s.samples) > maxSpeedSamples {
		s.samples = slices.Delete(s.samples, 0, 1)
	}
}

// mostForOthers returns how much of a sample's time the prompts of earlier streams can explain at the usual speed.
func (l *Lease) mostForOthers(sample regions.TTFTPoint) regions.Micros {
	alone := regions.TTFTCurve{sample}
	_, usual := alone.Versus(&l.backend.model.speed.usual)
	if usual == 0 || l.uncached == 0 {
		return sample.TTFT
	}
	return regions.Micros(othersMargin * float64(usual) * float64(l.work-l.uncached) / float64(l.uncached))
}

// sampleLateStreams takes the wait of streams whose first token is late as a sample.
func (m *model) sampleLateStreams(now time.Time) {
	for _, b := range m.backends {
		for _, l := range b.starting {
			if waited := now.Sub(l.claimedAt); !b.stall.stalled && waited >= max(lateToken, m.firstTokenDue(l.work)) {
				l.sampleSpeed(now, regions.MicrosOf(waited))
			}
		}
	}
}

// forget discards the samples and the published curve.
func (s *speed) forget() {
	s.samples = nil
	s.published = regions.TTFTCurve{}
}

// update publishes a new curve if the samples clearly differ from the current one.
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

// changeOfSpeed returns the number of latest samples that show a new speed, or 0 if they may be chance.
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

// supports reports whether there are enough samples to believe a curve. The more they scatter, the more it takes.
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

// trackUsual notes whether the published curve is a slowdown, and otherwise lets it become the usual one.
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

// life returns how long the curve stays valid after its last sample.
func (s *speed) life() time.Duration {
	if s.slowSince.IsZero() {
		return longestCurveLife
	}
	return min(max(4*s.sampled.Sub(s.slowSince), shortestCurveLife), longestCurveLife)
}

// usualTTFT returns what the published curve's prompts took before the current slowdown, or 0 without one.
func (s *speed) usualTTFT() regions.Micros {
	if s.slowSince.IsZero() {
		return 0
	}
	_, usual := s.published.Versus(&s.usual)
	return usual
}

// fitCurve divides the samples by prompt size into as many groups as have enough of them, and returns a point
// for each group.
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

// middleMean returns the mean of the middle half of the values, which it sorts. Like the median it ignores outliers,
// but it does not jump between cache hits and misses.
func middleMean(values []int64) int64 {
	slices.Sort(values)
	middle := values[len(values)/4 : len(values)-len(values)/4]
	var sum int64
	for _, v := range middle {
		sum += v
	}
	return sum / int64(len(middle))
}

// differ reports whether a new curve is clearly slower or faster than the old one, or is for other prompt sizes.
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
