package pool

import (
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/speed"
)

// A pod is slow if its finished requests took much longer for their work than those of the model's fast pods. Selectors
// count a slow pod as fuller. A much slower pod is passed over with any selector, unless it would finish a request sooner
// than the others. Its evidence lasts, so a trial request now and then shows whether it has recovered.

const (
	// compareEvery is how often the pods' paces are compared.
	compareEvery = 500 * time.Millisecond

	// A pod is slow once it takes slowFrom times as long beyond chance, and until that falls below slowUntil. Long contexts
	// can explain smaller differences.
	slowFrom, slowUntil = 2, 1.5

	// slowdownStep is the ratio by which a pod's slowdown must change to be updated, since each change is logged.
	slowdownStep = 1.25

	// A loss of less than noticeableLoss for each request may be jitter. It counts only on a pod that has served manyRequests,
	// and the pod is not passed over for it.
	noticeableLoss = 250 * time.Millisecond
	manyRequests   = 64

	// A slow pod gets a trial after the model has served trialEvery requests. So that trials are rare under heavy traffic, the
	// time between them also doubles, up to trialGap or trialDurations times the duration of one, whichever is longer.
	trialEvery     = 32
	trialGap       = time.Minute
	trialDurations = 5

	// paceSamples is about how many of the latest samples count in the means of a pace.
	paceSamples = 16

	// Pods are compared by their responses, unless over mostlyReading of about the latest kindSamples requests consist mainly of a prompt.
	mostlyReading = 0.75
	kindSamples   = 64
)

// workKind tells requests whose work is mainly a response from those whose work is mainly a prompt. How these costs compare depends
// on the hardware, so requests of different kinds say nothing about each other.
type workKind int

const (
	generating workKind = iota
	reading
	workKinds
)

func (s *workSample) kind() workKind {
	if s.prompt/readPerGenerated > s.output {
		return reading
	}
	return generating
}

// SlowPrefix begins [PodInfo.Why] for a pod that is passed over as slow.
const SlowPrefix = "slow: "

// pace is what a backend's finished requests have shown about its speed.
type pace struct {
	slowdown     core.Permille // how many times as long as the fast pods it takes; 0 unless it is slow
	isPassedOver bool
	isPromising  bool // it is slow, but its latest request was not
	slowSince    time.Time

	meters   [workKinds]speed.Meter
	sampled  [workKinds]time.Time
	typical  time.Time // when a typical sender's request last finished
	samples  int
	duration time.Duration // the mean of the samples
	batch    float64       // the mean of the requests that the pod ran at once

	lastUsed    time.Time // when the pod last got a request
	completions uint64    // the model's completed requests at that time
}

// comparison is the result of the latest comparison of a model's pods.
type comparison struct {
	pods     int      // the pods in rotation that have a pace
	fastPace float64  // the pace with which they were compared
	kind     workKind // of the requests by which they were compared

	readShare float64 // of the recent samples, those of the kind reading
	samples   int
}

func (c *comparison) count(kind workKind) {
	c.samples = min(c.samples+1, kindSamples)
	c.readShare -= c.readShare / float64(c.samples)
	if kind == reading {
		c.readShare += 1 / float64(c.samples)
	}
}

// permilleOf converts a ratio of times, and limits it so that products do not overflow.
func permilleOf(ratio float64) core.Permille {
	return core.Permille(min(ratio, 1000) * float64(core.Whole))
}

// factor returns how many times as long as the fast pods the pod takes, which is 1 unless it is slow.
func (p *pace) factor() float64 {
	return float64(max(p.slowdown, core.Whole)) / float64(core.Whole)
}

// lossAt returns how much longer a request takes on the pod than on a fast one, if it is slower by factor.
func (p *pace) lossAt(factor float64) time.Duration {
	return time.Duration(float64(p.duration) * (1 - 1/factor))
}

// relativePace returns a sample's time as a multiple of what the model's fast pods take for its work, or 1 if that is unknown.
func (m *model) relativePace(s *workSample) float64 {
	if m.comparison.fastPace == 0 || s.kind() != m.comparison.kind {
		return 1
	}
	return s.took.Seconds() / s.work() / m.comparison.fastPace
}

// recordPace adds the sample of the lease's request to its pod's pace.
func (l *Lease) recordPace(now time.Time, s *workSample) {
	if s.mayIncludeWait {
		return
	}
	b := l.backend
	p, c, kind := &b.pace, &b.model.comparison, s.kind()
	// A sender whose requests are slow for their own reasons says nothing about a pod on which others show its speed.
	if l.isTypical() && !slices.Contains(b.model.speed.whole.atypical, l.by) {
		p.typical = now
	} else if now.Sub(p.typical) < evidenceFor {
		return
	}
	c.count(kind)
	meter := p.meters[kind]
	meter.Add(s.work(), s.took)
	// Requests that overlap share their delays, such as a long prompt that the pod reads meanwhile. Two of them show no change of speed.
	if meter.IsFresh() && l.arrival.at.Before(p.sampled[kind]) {
		return
	}
	p.meters[kind], p.sampled[kind] = meter, now
	p.samples = min(p.samples+1, paceSamples)
	p.duration += (s.took - p.duration) / time.Duration(p.samples)
	batch := min(1+float64(l.arrival.inFlight+b.load(now))/2, float64(b.parallel()))
	p.batch += (batch - p.batch) / float64(p.samples)
	p.isPromising = p.slowdown > 0 && kind == c.kind && b.model.relativePace(s) < slowUntil
}

// comparePacesLocked finds a model's slow pods, and reports whether that has changed anything. They are compared with the
// slowest pod of the fastest quarter, so that a large pool is not judged by its luckiest pod.
func (p *Pool) comparePacesLocked(now time.Time, m *model) (changed bool) {
	c := &m.comparison
	if c.kind = generating; c.readShare > mostlyReading {
		c.kind = reading
	}
	isMeasured := func(b *backend) bool { return b.meter().Pace() > 0 && b.state().Takes() && !b.standsBy() }
	paces := p.scratch.paces[:0]
	for _, b := range m.backends {
		if isMeasured(b) {
			paces = append(paces, b.meter().Pace())
		}
	}
	p.scratch.paces, c.pods = paces, len(paces)
	if len(paces) == 0 {
		return false
	}
	slices.Sort(paces)
	c.fastPace = paces[(len(paces)-1)/4]
	isFast := func(b *backend) bool { return isMeasured(b) && b.meter().Pace() == c.fastPace }
	fast := m.backends[slices.IndexFunc(m.backends, isFast)]
	for _, b := range m.backends {
		before := b.pace
		b.judgePace(now, fast, &p.options)
		changed = changed || b.pace.slowdown != before.slowdown || b.pace.isPassedOver != before.isPassedOver
	}
	return changed
}

// meter returns the meter by which the pod is compared with the others.
func (b *backend) meter() *speed.Meter { return &b.pace.meters[b.model.comparison.kind] }

// judgePace decides whether the pod is slow, compared with a fast pod.
func (b *backend) judgePace(now time.Time, fast *backend, o *Options) {
	p := &b.pace
	// A fuller batch slows each of its requests, though much less than in proportion.
	crowding := math.Sqrt(max(1, p.batch/fast.pace.batch))
	certain := b.meter().Slowdown(fast.meter()) / crowding
	likely := b.meter().Pace() / fast.meter().Pace() / crowding
	isSlow := certain >= slowFrom && !b.meter().IsInDoubt() || p.slowdown > 0 && certain >= slowUntil
	isNoticeable := isSlow && p.lossAt(likely) > noticeableLoss
	if !isSlow || !isNoticeable && b.requests.served < manyRequests {
		p.slowdown, p.isPassedOver = 0, false
		return
	}
	if p.slowdown == 0 {
		p.slowSince = now
	}
	if max(likely/p.factor(), p.factor()/likely) > slowdownStep {
		p.slowdown = permilleOf(likely)
	}
	p.isPassedOver = isNoticeable && o.PassOver > 0 && p.slowdown >= o.PassOver
}

// recordUse records that the pod gets a request, which will show its pace.
func (b *backend) recordUse(now time.Time) {
	b.pace.lastUsed, b.pace.completions, b.pace.isPromising = now, b.model.traffic.completions, false
}

// isDueForTrial reports whether req should go to a slow pod, to show whether that has recovered. A long prompt would cost
// its user more, so it is used only after more requests.
func (b *backend) isDueForTrial(now time.Time, req *core.Query) bool {
	p := &b.pace
	if p.slowdown == 0 || b.requests.inFlight > 0 || len(req.Tried) > 0 {
		return false
	}
	size := uint64(max(0, req.PromptBytes) / b.model.latency.serviceBytes())
	gap := min(p.lastUsed.Sub(p.slowSince), max(trialGap, trialDurations*p.duration))
	served := b.model.traffic.completions - p.completions
	return p.isPromising && size == 0 || served >= trialEvery*(1+size) && now.Sub(p.lastUsed) >= gap
}

// addSlowPods makes a candidate of each pod in choice.slow that would finish req sooner than the faster pods.
func (choice *podChoice) addSlowPods(now time.Time, req *core.Query, prompts *promptIndex) {
	if len(choice.slow) == 0 {
		return
	}
	wait := choice.roundsToWait(now, choice.slow[0].model, req)
	for _, b := range choice.slow {
		rounds := max(1, float64(b.expectedLoad(now)+1)/float64(b.parallel()))
		if b.pace.factor()*rounds <= 1+wait {
			c, _ := b.candidate(now, b.open())
			prompts.describeCache(now, b, req, &c)
			choice.add(b, &c)
		}
	}
}

// roundsToWait returns how many service times it costs to keep req for the candidates and the full pods, or infinity if there
// are none. A queue that has stood for some time will probably stand as long again, and req would delay all that join it.
func (choice *podChoice) roundsToWait(now time.Time, m *model, req *core.Query) float64 {
	held, slots := 0, 0
	for _, pods := range [...][]*backend{choice.backends, choice.full} {
		for _, b := range pods {
			held += b.expectedLoad(now)
			slots += b.parallel()
		}
	}
	switch service := m.latency.serviceTime(); {
	case slots == 0:
		return math.Inf(1)
	case len(choice.backends) > 0 || service == 0:
		return float64(max(0, held+1-slots)) / float64(slots)
	default:
		return float64(max(1, held+1-slots)+req.Queued)/float64(slots) + float64(m.traffic.heldFor(now))/float64(service)
	}
}
