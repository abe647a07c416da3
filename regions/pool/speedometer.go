package pool

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/speed"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

const (
	// samplesPerUpdate limits the samples that count in each second, so that one burst of requests cannot replace them all.
	samplesPerUpdate = 5

	// A speed is published again once the pace has changed by the factor speedChange beyond chance, or chance has narrowed by that
	// factor. Directors plan with the published speed, so this hysteresis keeps clients from oscillating.
	speedChange = 1.1

	// A change is published after confirmations samples in a row. A slow region finishes few requests, so the end of a slowdown
	// needs none. Nor does a change so large that the meter has dropped its earlier samples, if none follows within unopposedFor.
	confirmations = 3
	unopposedFor  = time.Second

	// Pods have slowed down if they take slowerThanUsual times their usual time. A published speed becomes the usual one after
	// settledAfter, so that several small steps still add up to a slowdown. A slowdown does so after becomesUsual.
	slowerThanUsual = 1.5
	settledAfter    = time.Minute
	becomesUsual    = time.Hour

	// A speed expires after speedLife without a sample, so that a region that has lost all its clients is tried again. All of them
	// then return at once, so speedLife is long enough for the trial clients of a busy region to renew the speed.
	speedLife = 10 * time.Minute
)

// extremes holds a value for each of the ways to count work; see [core.Speed.Paces].
type extremes [len(core.Speed{}.Paces)]float64

// speedSample is the time that a pod took for a request or its first token.
type speedSample struct {
	workSample
	works   extremes
	counted bool // the meter has counted it, or must not
}

// speedometer turns samples into the speed that a region publishes.
type speedometer struct {
	samples  sender.Log[speedSample]
	atypical []sender.ID // see atypicalSenders
	sampled  time.Time   // when the latest sample was counted

	meter     paceMeter
	shown     speed.Meter // meter, as it was published
	differing int         // how many of the latest samples have left meter unlike shown

	published, usual core.Speed
	changed          time.Time // when published last changed
	slowSince        time.Time // when the current slowdown began, or zero
}

// paceMeter measures a pace under each of the extreme ways to count work.
type paceMeter struct {
	speed.Meter
	mean, latest sizes // of the samples that the meter rests on
}

// sizes holds the logarithms of a sample's work: as the meter counts it, and at the extremes.
type sizes struct {
	work  float64
	works extremes
}

// forget discards the samples and the published speed, once they no longer describe the pods. It keeps the usual speed.
func (s *speedometer) forget() { *s = speedometer{usual: s.usual} }

// update counts the new samples of typical senders, and expires an old speed.
func (s *speedometer) update(now time.Time) {
	if s.published.IsKnown() && now.Sub(s.sampled) > speedLife {
		*s = speedometer{usual: s.usual, samples: s.samples}
	}
	s.atypical = atypicalSenders(s.delays(now))
	left := samplesPerUpdate
	for i := range s.samples {
		e := &s.samples[i]
		if !e.Value.counted && e.Value.took > 0 && left > 0 && !slices.Contains(s.atypical, e.By) {
			s.count(now, &e.Value)
			left--
		}
		e.Value.counted = true
	}
	if s.differing > 0 && s.meter.IsFresh() && s.published.IsKnown() && now.Sub(s.sampled) >= unopposedFor {
		s.publish(now)
	}
	s.trackUsual(now)
}

// count adds a sample to the meter, and publishes its speed if that clearly differs from the published one.
func (s *speedometer) count(now time.Time, sample *speedSample) {
	s.sampled = now
	s.meter.add(sample)
	isFaster := s.shown.Slowdown(&s.meter.Meter) > speedChange
	if isFaster || s.meter.Slowdown(&s.shown) > speedChange || s.shown.Margin() > s.meter.Margin()*speedChange {
		s.differing++
	} else {
		s.differing = 0
	}
	if s.differing >= confirmations || isFaster && !s.slowSince.IsZero() {
		s.publish(now)
	}
}

func (s *speedometer) publish(now time.Time) {
	s.published, s.shown, s.changed, s.differing = s.meter.speed(), s.meter.Meter, now, 0
}

// add counts a sample, and keeps the mean sizes to the samples that the meter rests on.
func (m *paceMeter) add(sample *speedSample) {
	m.Add(sample.work(), sample.took)
	n := m.Samples()
	if m.IsFresh() {
		m.mean = m.latest
	}
	m.latest.work = math.Log(sample.work())
	m.mean.work += (m.latest.work - m.mean.work) / n
	for i, work := range sample.works {
		m.latest.works[i] = math.Log(work)
		m.mean.works[i] += (m.latest.works[i] - m.mean.works[i]) / n
	}
}

// speed returns what the samples show. There must be one.
func (m *paceMeter) speed() core.Speed {
	took := m.Pace() * math.Exp(m.mean.work)
	out := core.Speed{Took: max(1, core.MicrosOf(fromSeconds(took))), Chance: core.Permille(math.Log(m.Margin()) * float64(core.Whole))}
	for i, work := range m.mean.works {
		out.Paces[i] = fromSeconds(took / math.Exp(work))
	}
	return out
}

// fromSeconds converts a time, which it keeps between a nanosecond and an hour.
func fromSeconds(seconds float64) time.Duration {
	return max(1, time.Duration(min(seconds, time.Hour.Seconds())*float64(time.Second)))
}

// trackUsual records when a slowdown begins or ends, and keeps the usual speed up to date.
func (s *speedometer) trackUsual(now time.Time) {
	if s.published.Slowdown(s.usual) <= slowerThanUsual {
		s.slowSince = time.Time{}
	} else if s.slowSince.IsZero() {
		s.slowSince = now
	}
	isSettled := now.Sub(s.changed) > settledAfter && (s.slowSince.IsZero() || now.Sub(s.slowSince) > becomesUsual)
	isMoreExact := s.published.Chance < s.usual.Chance && s.published.Slowdown(s.usual) == 1
	if s.published.IsKnown() && (isSettled || isMoreExact || !s.usual.IsKnown()) {
		s.usual, s.slowSince = s.published, time.Time{}
	}
}

// status returns the published speed, which during a slowdown includes the usual time.
func (s *speedometer) status() core.Speed {
	out := s.published
	if !s.slowSince.IsZero() {
		out.Usual = core.Micros(float64(out.Took) / out.Slowdown(s.usual))
	}
	return out
}

// timeAt returns the least and the most time that the sample's work takes at a speed, or 0 if that is unknown.
func (s *speedSample) timeAt(at core.Speed) (least, most time.Duration) {
	var times [len(s.works)]time.Duration
	for i, pace := range at.Paces {
		times[i] = time.Duration(float64(pace) * s.works[i])
	}
	return slices.Min(times[:]), slices.Max(times[:])
}

// limitTo limits the work of an unfinished request to what its time so far allows at a known speed. That time is only a lower
// bound. With all of a long prompt's work it would feign a fast region, beside which equal regions look slow.
func (s *speedSample) limitTo(at core.Speed) {
	for i, pace := range at.Paces {
		s.works[i] = min(s.works[i], float64(s.took)/float64(pace))
	}
}

// relativeTo returns the sample's time as a multiple of the nearest time that its work may take at a speed, or 1 if that is unknown.
func (s *speedSample) relativeTo(at core.Speed) float64 {
	if !at.IsKnown() {
		return 1
	}
	least, most := s.timeAt(at)
	return float64(s.took) / float64(min(max(s.took, least), most))
}

// delays returns each sender's recent times, as multiples of the nearest time that is usual for their work.
func (s *speedometer) delays(now time.Time) map[sender.ID][]float64 {
	out := map[sender.ID][]float64{}
	for i := range s.samples {
		e := &s.samples[i]
		if s.usual.IsKnown() && now.Sub(e.At) <= evidenceFor {
			out[e.By] = append(out[e.By], e.Value.relativeTo(s.usual))
		}
	}
	return out
}

// atypicalSenders returns the senders whose delays clearly differ from those of the others. Only the few slowest and the few
// fastest senders are considered.
//
// A request can be slow for reasons that its size does not show, such as a grammar to compile or an image to download. It can
// also be fast because the engine ignores part of it. The times of such a sender say nothing about the pods.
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
		return max(ratio, 1/ratio) < slowerThanUsual
	})
}

func mean(values []float64) float64 {
	var sum float64
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}
