package pool

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// The curve is fitted to the samples of the last speedWindow, but to at least minSpeedSamples. Samples are
	// at least speedSampleEvery apart, so that a burst cannot fill the window.
	speedWindow      = 10 * time.Second
	speedSampleEvery = 200 * time.Millisecond
	minSpeedSamples  = 5

	// lateToken is how long a stream waits for its first token before the wait counts as a sample. Otherwise a
	// severe slowdown would be the last to be noticed.
	lateToken = 2 * time.Second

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
	samples   []speedSample // oldest first
	published regions.TTFTCurve
	changed   time.Time         // when it was published
	usual     regions.TTFTCurve // the last settled curve that was no slowdown
	slowSince time.Time         // when the current slowdown began, or zero
}

type speedSample struct {
	regions.TTFTPoint
	at time.Time
}

// speedPoint returns the point for a stream that has waited for the given time, without the time that the
// pod spent on other prompts.
func (l *Lease) speedPoint(waited regions.Micros) regions.TTFTPoint {
	return regions.TTFTPoint{Bytes: uint32(min(max(1, l.uncached), math.MaxInt32)), TTFT: l.ownShare(waited)}
}

// add records the time to first token of a stream.
func (s *speed) add(now time.Time, p regions.TTFTPoint) {
	if n := len(s.samples); n > 0 && now.Sub(s.samples[n-1].at) < speedSampleEvery {
		return
	}
	s.samples = append(s.samples, speedSample{p, now})
	s.trim(now)
}

func (s *speed) trim(now time.Time) {
	for len(s.samples) > minSpeedSamples && now.Sub(s.samples[0].at) > speedWindow {
		s.samples = slices.Delete(s.samples, 0, 1)
	}
}

// forget discards the samples and the published curve.
func (s *speed) forget() { s.samples, s.published = nil, regions.TTFTCurve{} }

// lateStreams returns a point for each stream whose first token is late, unless it is queued in its pod.
func (m *model) lateStreams(now time.Time) []regions.TTFTPoint {
	var out []regions.TTFTPoint
	for _, s := range m.backends {
		for _, l := range s.starting {
			waited := now.Sub(l.claimedAt)
			if l.ahead == 0 && !s.stall.stalled && waited >= max(lateToken, m.firstTokenDue(l.work)) {
				out = append(out, l.speedPoint(regions.MicrosOf(waited)))
			}
		}
	}
	return out
}

// update publishes a new curve if the samples and the late streams clearly differ from the current one.
func (s *speed) update(now time.Time, late []regions.TTFTPoint) {
	s.trim(now)
	if n := len(s.samples); n > 0 && now.Sub(s.samples[n-1].at) > s.life(s.samples[n-1].at) {
		s.forget()
	}
	points := late
	for _, sample := range s.samples {
		points = append(points, sample.TTFTPoint)
	}
	if len(s.samples) < minSpeedSamples {
		return
	}
	if curve := fitCurve(points); differ(&curve, &s.published) {
		s.published, s.changed = curve, now
	}
	if !exceeds(&s.published, &s.usual, slowerThanUsual) {
		s.slowSince = time.Time{}
	} else if s.slowSince.IsZero() {
		s.slowSince = now
	}
	settled := now.Sub(s.changed) > settledAfter && (s.slowSince.IsZero() || now.Sub(s.slowSince) > becomesUsual)
	if settled || s.usual == (regions.TTFTCurve{}) {
		s.usual, s.slowSince = s.published, time.Time{}
	}
}

// life returns how long the curve stays valid after its last sample.
func (s *speed) life(lastSample time.Time) time.Duration {
	if s.slowSince.IsZero() {
		return longestCurveLife
	}
	return min(max(4*lastSample.Sub(s.slowSince), shortestCurveLife), longestCurveLife)
}

// usualTTFT returns what the published curve's prompts took before the current slowdown, or 0 without one.
func (s *speed) usualTTFT() regions.Micros {
	if s.slowSince.IsZero() {
		return 0
	}
	_, usual := s.published.Versus(&s.usual)
	return usual
}

// fitCurve divides the points by prompt size into as many groups as have enough samples, and returns each
// group's median size and time. It reorders the points.
func fitCurve(points []regions.TTFTPoint) (curve regions.TTFTCurve) {
	slices.SortFunc(points, func(a, b regions.TTFTPoint) int {
		return cmp.Or(cmp.Compare(a.Bytes, b.Bytes), cmp.Compare(a.TTFT, b.TTFT))
	})
	groups := min(len(points)/minSpeedSamples, len(curve))
	if points[len(points)-1].Bytes < 2*points[0].Bytes {
		groups = 1
	}
	for i := range groups {
		group := points[i*len(points)/groups : (i+1)*len(points)/groups]
		middle := (len(group) - 1) / 2
		curve[i].Bytes = group[middle].Bytes
		slices.SortFunc(group, func(a, b regions.TTFTPoint) int { return cmp.Compare(a.TTFT, b.TTFT) })
		curve[i].TTFT = regions.MicrosOf(max(time.Millisecond, group[middle].TTFT.Duration().Round(time.Millisecond)))
	}
	return curve
}

// differ reports whether one curve is clearly slower than the other, or they have no like prompts.
func differ(a, b *regions.TTFTCurve) bool {
	own, _ := a.Versus(b)
	return own == 0 || exceeds(a, b, speedChange) || exceeds(b, a, speedChange)
}

// exceeds reports whether a is slower than b by more than the ratio.
func exceeds(a, b *regions.TTFTCurve, ratio regions.Permille) bool {
	own, theirs := a.Versus(b)
	return int64(own)*int64(regions.Whole) > int64(theirs)*int64(ratio)
}
