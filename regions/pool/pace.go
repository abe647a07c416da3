package pool

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// A pod is slow if it takes much longer than the model's fast pods for requests of the same kind, on any hardware; see
// [core.Speed.Slowdown]. Selectors count a slow pod as fuller. A much slower pod is passed over with any selector, unless it
// would finish a request sooner than the others. Its evidence lasts, so a trial request now and then shows whether it has recovered.

const (
	// compareEvery is how often the pods' paces are compared.
	compareEvery = 500 * time.Millisecond

	// A pod is slow once it takes slowFrom times as long beyond chance, and until that falls below slowUntil. Speculative
	// decoding can explain smaller differences, because it gains more on some texts than on others.
	slowFrom, slowUntil = 2, 1.5

	// slowdownStep is the ratio by which a pod's slowdown must change to be updated, since each change is logged.
	slowdownStep = 1.25

	// A loss of less than noticeableLoss for each request may be jitter. It counts only on a pod that has served manyRequests,
	// and the pod is not passed over for it.
	noticeableLoss = 250 * time.Millisecond
	manyRequests   = 64

	// A slow pod gets a trial after the model has served trialEvery requests. So that trials are rare under heavy traffic, the
	// time between them also doubles, up to trialGap or trialDurations times the duration of one, whichever is longer. Under light
	// traffic, a trial is also due after twice that time, and then whenever the verdict's age has doubled.
	trialEvery     = 32
	trialGap       = time.Minute
	trialDurations = 5

	// paceSamples is about how many of the latest samples count in a pod's mean duration.
	paceSamples = 16

	// A pod's pace for a kind of request expires after kindSamples samples of other kinds.
	kindSamples = 64
)

// workKind groups requests whose costs are alike on any hardware. They have a similar ratio of prompt to response, within a
// factor of eight, and either one choice or several.
type workKind int

const (
	workRatios = 4
	workKinds  = 2 * workRatios
)

func kindOf(s *workSample, choices int) workKind {
	ratio := min(bits.Len(uint(s.prompt/(1+s.output)))/3, workRatios-1)
	return workKind(ratio + workRatios*min(1, choices-1))
}

// SlowPrefix begins [PodInfo.Why] for a pod that is passed over as slow.
const SlowPrefix = "slow: "

// pace is what a backend's finished requests have shown about its speed.
type pace struct {
	slowdown     core.Permille // how many times as long as the fast pods it takes; 0 unless it is slow
	isPassedOver bool
	isPromising  bool // it is slow, but its latest request was not
	slowSince    time.Time

	kinds    [workKinds]kindPace
	typical  time.Time // when a typical sender's request last finished
	samples  int
	duration time.Duration // the mean of the latest samples

	lastUsed    time.Time // when the pod last got a request
	completions uint64    // the model's completed requests at that time
}

// kindPace is a pod's pace for one kind of request.
type kindPace struct {
	paceMeter
	sampled time.Time
	number  int // of the latest sample, among all of the pod's
}

// comparison is the result of the latest comparison of a model's pods.
type comparison struct {
	pods int                   // the pods in rotation that have a pace
	fast [workKinds]core.Speed // of the fast pods; unknown unless two pods have served the kind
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

// recordPace adds the sample of the lease's request to its pod's pace. It returns the sample's time as a multiple of what the
// model's fast pods take for it, or 1 if that is unknown.
func (l *Lease) recordPace(now time.Time, s *speedSample) (relative float64) {
	b, kind := l.backend, kindOf(&s.workSample, l.demand.choices)
	p := &b.pace
	relative = s.relativeTo(b.model.comparison.fast[kind])
	// A sender whose requests are slow for their own reasons says nothing about a pod on which others show its speed.
	if l.isTypical() && !slices.Contains(b.model.speed.whole.atypical, l.by) {
		p.typical = now
	} else if now.Sub(p.typical) < evidenceFor {
		return relative
	}
	own := p.kinds[kind]
	if own.add(s); own.IsFresh() {
		// Requests that overlap share their delays, such as a pause of the pod. Two of them show no change of speed.
		if l.arrival.at.Before(own.sampled) {
			return relative
		}
		if p.kinds[kind].Samples() > 1 { // the speed has changed, so the other kinds are out of date too
			clear(p.kinds[:])
		}
	}
	p.samples++
	own.sampled, own.number = now, p.samples
	p.kinds[kind] = own
	p.duration += (s.took - p.duration) / time.Duration(min(p.samples, paceSamples))
	p.isPromising = p.slowdown > 0 && relative < slowUntil
	return relative
}

// comparePacesLocked finds a model's slow pods, and reports whether that has changed anything. They are compared with the
// slowest pod of the fastest quarter, so that a large pool is not judged by its luckiest pod.
func (p *Pool) comparePacesLocked(now time.Time, m *model) (changed bool) {
	c := &m.comparison
	*c = comparison{}
	paces := &p.scratch.paces
	for kind := range paces {
		paces[kind] = paces[kind][:0]
	}
	for _, b := range m.backends {
		isInRotation := b.state().Takes() && !b.standsBy()
		if isInRotation && b.pace.samples > 0 {
			c.pods++
		}
		for kind := range b.pace.kinds {
			if own := &b.pace.kinds[kind]; b.pace.samples-own.number > kindSamples {
				*own = kindPace{number: b.pace.samples}
			} else if isInRotation && own.Samples() > 0 {
				paces[kind] = append(paces[kind], rankedPace{own.Pace() * own.Margin(), &own.paceMeter})
			}
		}
	}
	for kind, all := range paces {
		if len(all) > 1 {
			slices.SortFunc(all, func(a, b rankedPace) int { return cmp.Compare(a.atMost, b.atMost) })
			c.fast[kind] = all[(len(all)-1)/4].meter.speed()
		}
		clear(all)
	}
	for _, b := range m.backends {
		slowdown, wasPassedOver := b.pace.slowdown, b.pace.isPassedOver
		b.judgePace(now, &p.options)
		changed = changed || b.pace.slowdown != slowdown || b.pace.isPassedOver != wasPassedOver
	}
	return changed
}

// rankedPace is a pod's meter, with the highest pace that chance allows for it.
type rankedPace struct {
	atMost float64
	meter  *paceMeter
}

// judgePace decides whether the pod is slow, by the kind of request for which its comparison with the fast pods is most exact.
func (b *backend) judgePace(now time.Time, o *Options) {
	p := &b.pace
	certain, likely, margin, isInDoubt := 1.0, 1.0, math.Inf(1), false
	for kind, fast := range b.model.comparison.fast {
		if meter := &p.kinds[kind]; fast.IsKnown() && meter.Samples() > 0 {
			if own := meter.speed(); own.MarginWith(fast) < margin {
				certain, margin, isInDoubt = own.Slowdown(fast), own.MarginWith(fast), meter.IsInDoubt()
				likely = certain * margin
			}
		}
	}
	isSlow := certain >= slowFrom && !isInDoubt || p.slowdown > 0 && certain >= slowUntil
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
// its user more, so it is used only after a longer wait.
func (b *backend) isDueForTrial(now time.Time, req *core.Query) bool {
	p := &b.pace
	if p.slowdown == 0 || b.requests.inFlight > 0 || len(req.Tried) > 0 {
		return false
	}
	size := max(0, req.PromptBytes) / b.model.latency.serviceBytes()
	age, unused := p.lastUsed.Sub(p.slowSince), now.Sub(p.lastUsed)
	gap := max(trialGap, trialDurations*p.duration)
	served := b.model.traffic.completions - p.completions
	isDueByTraffic := served >= trialEvery*uint64(1+size) && unused >= min(age, gap)
	isDueByTime := served > 0 && unused/time.Duration(1+size) >= max(age, 2*gap)
	return p.isPromising && size == 0 || isDueByTraffic || isDueByTime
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
