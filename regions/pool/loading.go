package pool

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// Some servers load a model into memory when it is requested, and may unload another model to make room. Requests go to the
// pods that already have their model, until waiting for those pods costs more than loading the model on another pod.

const (
	// assumedLoad is the time that loading a model is assumed to take until it has been measured. It allows for reading a
	// few gigabytes from a fast disk.
	assumedLoad = 3 * time.Second

	// inUseFor is how long a model counts as in use after its last request. Displacing a model from memory has a cost only
	// in that time.
	inUseFor = time.Minute

	// displaceLoads is the cost of displacing a model that is in use, as a multiple of the time that loading a model takes.
	// The displaced model may have to be loaded again.
	displaceLoads = 2

	// turnLoads is how long a model with waiting requests keeps a pod that another model waits for, as a multiple of the time
	// that loading takes. Models that take turns then spend about a quarter of the pod's time on loading.
	turnLoads = 3

	// trialLoads is how long a model's only pod works before a second is tried, as a multiple of the time that loading takes.
	trialLoads = 10
)

// podMemory is what the pool knows about the models in a pod's memory. In addition, each backend's field loaded is set if a
// request that is sent now would find its model in memory.
type podMemory struct {
	onDemand bool
	lists    bool             // the pod reports its loaded models
	listed   []core.ModelName // the loaded models in the pod's latest report
	loading  *backend         // the model that the pod was last made to load; nil once the pod reports it
	before   []*backend       // the models that the pod had in memory before it last loaded one
	changed  time.Time        // when the pod was last made to load a model, or reported having done so
}

// fate records whether a model stayed in memory or was displaced the last time that its pod loaded another model.
type fate uint8

const (
	unknownFate fate = iota
	stays
	displaced
)

// loading is what the pool knows about one model on pods that load models on demand.
type loading struct {
	onDemand      bool // at least one of the model's pods loads models on demand
	listed        bool // a pod has reported the model in memory; if none has, pods may relay it to a hosted service
	load, service balance.Mean[core.Micros]
	fate          fate
	used          time.Time
	forgone       time.Duration // how long the model's requests have waited because no further pod has loaded it
	waitingSince  time.Time     // zero unless requests wait in the gateway for the pods that have the model
}

func (l *loading) loadTime() time.Duration { return cmp.Or(l.load.Value().Duration(), assumedLoad) }

func (b *backend) mustLoad() bool { return b.pod.memory.onDemand && !b.loaded }

func (b *backend) takesMemory() bool { return b.model.loading.listed || !b.pod.memory.lists }

// mayAwaitLoad reports whether a request that was sent at the time sent may have had to wait while the pod loaded a model.
func (b *backend) mayAwaitLoad(sent time.Time) bool {
	memory := &b.pod.memory
	isLoading := memory.loading != nil && memory.lists
	return isLoading || !sent.After(memory.changed)
}

// SetLoadedModels records that the pod id, which loads models on demand, had exactly the given models in memory at the given
// time.
func (p *Pool) SetLoadedModels(at time.Time, id core.PodID, models []core.ModelName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	current := p.pods.byID[id]
	if current == nil || at.Before(current.memory.changed) {
		return
	}
	memory := &current.memory
	isAbsent := func(b *backend) bool { return !slices.Contains(models, b.model.name) }
	for _, b := range current.backends {
		if isAbsent(b) && b.load(at) > 0 && slices.Contains(memory.listed, b.model.name) {
			b.model.loading.fate = displaced // a pod does not unload a model with requests for being idle
			b.loaded = b == memory.loading
		}
		b.model.loading.listed = b.model.loading.listed || !isAbsent(b)
	}
	memory.listed = models
	awaitsLoad := func(b *backend) bool { return b.model.loading.listed && isAbsent(b) && b.load(at) > 0 }
	if slices.ContainsFunc(current.backends, awaitsLoad) {
		return // the pod is still loading a model, so its list is about to change
	}
	if b := memory.loading; b != nil && !isAbsent(b) {
		memory.changed = at
		for _, other := range memory.before {
			other.model.loading.fate = stays
			if isAbsent(other) {
				other.model.loading.fate = displaced
			}
		}
	}
	memory.lists = true
	memory.loading = nil
	for _, b := range current.backends {
		b.loaded = !isAbsent(b) || b.load(at) > 0
	}
}

// expectLoad records that b is being sent a request, and reports whether the pod must first load b's model. If so, it
// assumes that the load displaces the pod's other models, except those that are known to stay.
func (b *backend) expectLoad(now time.Time) bool {
	b.model.loading.used = now
	if !b.mustLoad() {
		return false
	}
	memory := &b.pod.memory
	memory.loading = b
	memory.before = nil
	memory.changed = now
	for _, other := range b.pod.backends {
		if other.loaded && other.takesMemory() {
			memory.before = append(memory.before, other)
			other.loaded = other.model.loading.fate == stays || !b.takesMemory()
		}
	}
	b.loaded = true
	b.model.loading.forgone = 0
	b.model.loading.waitingSince = time.Time{}
	return true
}

// expectPeerLoad records that a peer has sent a request to b, which makes the pod load b's model if it is not in memory. It
// ignores a request for a model that the pod had just before the latest load, because the peer may have sent it before
// learning of that load.
func (b *backend) expectPeerLoad(now time.Time) {
	memory := &b.pod.memory
	if crossed := now.Sub(memory.changed) < extrapolateFor && slices.Contains(memory.before, b); !crossed {
		b.expectLoad(now)
	}
}

// measure updates the mean service time and load time of a model that is loaded on demand, from a completed request with
// the arrival a. running is the part of the request's duration that it did not spend waiting behind other requests.
func (l *loading) measure(now time.Time, out *core.Outcome, running core.Micros, a *arrival) {
	if !l.onDemand {
		return
	}
	first := core.MicrosOf(out.TTFT)
	if out.Parts {
		running = core.MicrosOf(out.Took - out.TTFT)
	}
	if out.Parts || !a.loads {
		l.service.Add(now, running, inUseFor)
	}
	if !out.Parts {
		first = max(first-l.service.Value(), first/4)
	}
	if a.loads && a.onlyOwn && a.inFlight == 0 {
		l.load.Add(now, first, time.Hour)
	}
}

// examineLoadedLocked fills choice with the pods that may get req, for a model that pods load into memory on demand. It
// returns the refusal that applies if there is no candidate. The candidates are the pods that already have the model in
// memory (warm pods), unless the wait for those exceeds the cost of loading the model on another pod. That pod is then the
// only candidate.
func (p *Pool) examineLoadedLocked(now time.Time, choice *podChoice, m *model, req *core.Query) Refusal {
	all := p.pods.allowed(m, req.Pods)
	l := &m.loading
	var warm, cold []*backend
	wait := never
	for _, b := range all {
		switch {
		case !b.isUsable(req):
		case b.mustLoad():
			cold = append(cold, b)
		default:
			warm = append(warm, b)
			wait = min(wait, b.expectedDelay(now, &p.options)+b.pace.lossAt(b.pace.factor()))
		}
	}
	if len(cold) == 0 {
		refusal, _ := p.examineLocked(now, choice, req, all)
		return refusal
	}
	if i := slices.IndexFunc(cold, func(b *backend) bool { return b.isWorthLoadingForTrial(now, req) }); i >= 0 {
		if p.examineLocked(now, choice, req, cold[i:i+1]); len(choice.backends) > 0 {
			return Claimed
		}
	}
	wait += p.prompts.rereadDelay(now, warm, req)
	if !m.traffic.isHeld(now) {
		l.waitingSince = time.Time{}
	}
	waited := now.Sub(cmp.Or(l.waitingSince, now))
	if b, cost := cheapestLoad(now, cold, len(warm), &p.options); b != nil && wait > cost-waited {
		p.examineLocked(now, choice, req, []*backend{b})
		if len(choice.backends) > 0 {
			return Claimed
		}
	}
	p.examineLocked(now, choice, req, warm)
	if len(choice.backends) > 0 {
		l.forgone = min(l.forgone+wait, l.loadTime())
		return Claimed
	}
	l.waitingSince = cmp.Or(l.waitingSince, now)
	return Full
}

// rereadDelay returns the time that req loses because the pods in warm, which have the model in memory, must read its
// conversation's history again. That happens on a pod that runs one request at a time, and so caches only one prompt, if
// another conversation has used the pod since. The result is at most the time that loading the model takes, so that it alone
// never justifies displacing another model.
func (pi *promptIndex) rereadDelay(now time.Time, warm []*backend, req *core.Query) time.Duration {
	var sent, kept int
	for _, b := range warm {
		match := pi.match(now, b, &req.Request)
		if match.Continues {
			sent = max(sent, match.Whole.Bytes)
		}
		if b.parallel() == 1 {
			match = prefix.Within(now.Sub(b.cache.lastSent), match)
		}
		kept = max(kept, match.Whole.Bytes)
	}
	if sent <= kept {
		return 0
	}
	m := warm[0].model
	services := float64(sent-kept) / float64(m.latency.serviceBytes())
	return min(time.Duration(services*float64(m.latency.serviceTime())), m.loading.loadTime())
}

// cheapestLoad returns the backend in among on which loading the model costs least, and that cost. warm is the number
// of pods that already have the model. best is nil if no pod may load the model now.
func cheapestLoad(now time.Time, among []*backend, warm int, o *Options) (best *backend, least time.Duration) {
	least = never
	for _, b := range among {
		cost := b.loadCost(now, warm, o)
		if isIdleLonger := best != nil && cost == least && b.pod.lastClaim < best.pod.lastClaim; cost < least || isIdleLonger {
			best = b
			least = cost
		}
	}
	return best, least
}

// isUsable reports whether the pod can serve req, has not failed it already, and is neither suspect nor stalled.
func (b *backend) isUsable(req *core.Query) bool {
	return b.open() > 0 && b.fits(req) && b.trusted() && !b.stall.stalled && !slices.Contains(req.Tried, b.pod.id)
}

// expectedDelay estimates how much longer a new request would take on this pod than on an idle pod, because of the requests
// that the pod holds for any of its models.
func (b *backend) expectedDelay(now time.Time, o *Options) (delay time.Duration) {
	for other := range b.pod.groups.eachAwake {
		if load := other.load(now); load > 0 {
			service := max(cmp.Or(other.model.loading.service.Value().Duration(), assumedLoad), other.stall.silent)
			delay += service * time.Duration(load) / time.Duration(max(1, other.proof(now, o).Running))
		}
	}
	return delay
}

// isWorthLoadingForTrial reports whether req should load the model on a pod that has nothing in memory, to show the pod's
// pace. That is so for a slow pod that is due for a trial, and for a second pod once the first has worked for a while: one
// user would otherwise stay on the pod that happened to load the model, however slow it is.
func (b *backend) isWorthLoadingForTrial(now time.Time, req *core.Query) bool {
	m, memory := b.model, &b.pod.memory
	if !memory.lists || len(memory.listed) > 0 || memory.loading != nil {
		return false
	}
	worked := time.Duration(m.traffic.completions) * m.latency.serviceTime()
	isSecond := m.comparison.pods == 1 && m.loadedCopies() == 1 && b.requests.claimed == 0 && worked >= trialLoads*m.loading.loadTime()
	return isSecond && req.PromptBytes < m.latency.serviceBytes() || b.isDueForTrial(now, req)
}

// never is an infinite cost or wait. As a cost, it marks a load of a model that must not happen now.
const never = time.Duration(math.MaxInt64)

// loadCost returns the cost of loading b's model into the memory of b's pod. The cost is a time: loading is worthwhile
// if a request would wait longer than that for the other pods. warm is the number of pods that already have the model. The
// result is never if the load must not happen now.
func (b *backend) loadCost(now time.Time, warm int, o *Options) time.Duration {
	l := &b.model.loading
	delay := b.expectedDelay(now, o)
	cost := l.loadTime() - l.forgone // a load that displaces nothing also helps later requests, so past waits count
	for _, other := range b.pod.backends {
		m := other.model
		isWorthTrying := m.loading.fate == unknownFate && b.pod.memory.lists && delay == 0
		contends := m.loading.fate == displaced || l.fate == displaced && !other.loaded && m.loading.fate != stays
		switch {
		case contends && b.awaitsTurn(now, other):
			return never
		case !other.loaded, m.loading.fate == stays, isWorthTrying, now.Sub(m.loading.used) >= inUseFor:
		case m.canSpareCopy(now, warm):
			cost = max(cost, displaceLoads*l.loadTime())
		case warm > 0 && other.load(now) > 0:
			return never
		default:
			cost = max(cost, 2*displaceLoads*l.loadTime())
		}
	}
	return cost + delay + b.pace.lossAt(b.pace.factor())
}

// awaitsTurn reports whether b must leave its pod to the model of other for now. That is so if the other model was loaded
// only recently and still has requests waiting, or if it is next in line to be loaded. Without this rule, the pod would do
// little but swap the two models.
func (b *backend) awaitsTurn(now time.Time, other *backend) bool {
	m := other.model
	if other.loaded {
		return m.traffic.isHeld(now) && now.Sub(b.pod.memory.changed) < turnLoads*m.loading.loadTime()
	}
	since := m.loading.waitingSince
	hasWaitedLonger := m.traffic.isHeld(now) && !since.IsZero() && since.Before(cmp.Or(b.model.loading.waitingSince, now))
	isNext := hasWaitedLonger && m.loadedCopies() == 0
	return isNext || other.load(now) > 0
}

// canSpareCopy reports whether m is loaded on enough pods to give up one of them to another model. others is the number of
// pods that have that other model loaded.
func (m *model) canSpareCopy(now time.Time, others int) bool {
	if m.traffic.isHeld(now) {
		return m.loadedCopies() > others+1
	}
	return m.loadedCopies() > 1
}

func (m *model) loadedCopies() (count int) {
	for _, b := range m.backends {
		if b.open() > 0 && !b.mustLoad() {
			count++
		}
	}
	return count
}
