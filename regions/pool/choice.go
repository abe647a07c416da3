package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// podChoice holds the pods among which one claim chooses. The pool reuses a single podChoice to avoid allocations,
// so all of its methods need the pool's lock.
type podChoice struct {
	candidates []balance.Candidate // the selector's view of each backend
	backends   []*backend          // parallel to candidates
	full       []*backend          // pods without a free slot
	slow       []*backend          // pods with a free slot that are passed over as slow
	awaited    []*backend          // candidates for which the request would have to wait in the gateway
}

// add makes b a candidate. c is the description of b for the selector.
func (choice *podChoice) add(b *backend, c *balance.Candidate) {
	choice.candidates = append(choice.candidates, *c)
	choice.backends = append(choice.backends, b)
}

// remove drops the candidate at index i, and keeps the others in order.
func (choice *podChoice) remove(i int) {
	choice.candidates = slices.Delete(choice.candidates, i, i+1)
	choice.backends = slices.Delete(choice.backends, i, i+1)
}

// truncate keeps only the first n candidates.
func (choice *podChoice) truncate(n int) {
	choice.candidates = choice.candidates[:n]
	choice.backends = choice.backends[:n]
}

// prefer drops the candidates for which suits is false, unless that would leave none.
func (choice *podChoice) prefer(suits func(*backend) bool) {
	if !slices.ContainsFunc(choice.backends, suits) {
		return
	}
	for i, b := range slices.Backward(choice.backends) {
		if !suits(b) {
			choice.remove(i)
		}
	}
}

// candidate describes the backend for a selector, and reports whether the backend has room for another request. open is its
// number of open slots.
func (b *backend) candidate(now time.Time, open int) (c balance.Candidate, room bool) {
	c = balance.Candidate{
		Pod: b.pod.id, LastClaim: b.pod.lastClaim, Draw: b.pod.draw,
		ModelInFlight: b.expectedLoad(now), ModelSlots: b.weight(open), Pace: b.pace.slowdown, Record: &b.ejection.record,
	}
	c.InFlight = c.ModelInFlight
	c.Slots = c.ModelSlots
	c.Prefill = b.backlog(now)
	admits := b.admits(open)
	others := b.pod.groups.restingRoom - b.group.room
	for _, g := range b.pod.groups.awake {
		for _, other := range g.awake {
			if other != b {
				c.Prefill += other.backlog(now)
			}
		}
		if g != b.group {
			leader := g.leader()
			c.InFlight += leader.expectedLoad(now)
			others += leader.room()
		}
	}
	c.Slots += others
	if isIdleBatcher := b.facts.Batch > 0 && c.InFlight == 0; isIdleBatcher && open == b.size.Slots && b.pace.slowdown <= core.Whole {
		c.ModelSlots *= idleBatcherWeight
	}
	isBelowLimit := c.ModelInFlight < admits
	isBelowShare := b.size.Shared && open == b.size.Slots && b.ownLoad()*(1+len(b.peers.loads)) < admits
	room = isBelowLimit || isBelowShare
	return c, room && !b.refusals.isPaused(now)
}

// idleBatcherWeight multiplies the weight of an idle Triton pod. A small idle pod then wins over a large busy pod, which
// would first have to finish its current batch.
const idleBatcherWeight = 4

// weight returns the backend's weight for balancing, which slow start lowers in proportion to open, its number of open slots.
func (b *backend) weight(open int) core.MilliSlots {
	whole := core.Slots(b.size.Weight)
	if open == b.size.Slots {
		return whole
	}
	return max(1, whole*core.MilliSlots(open)/core.MilliSlots(b.size.Slots))
}

const (
	// scanLimit is the largest number of pods for which every request examines them all. A larger pool is sampled.
	scanLimit = 128

	// sampleSize is the number of random pods in one sample of a large pool. The best of 8 pods is in the less loaded half
	// of the pool 255 times in 256. After maxSamples samples without a free slot, all pods are examined.
	sampleSize, maxSamples = 8, 8
)

// maySample reports whether req has enough pods to choose from that a random sample of them should be tried first.
// Selectors that hash or go round-robin need all pods, and never get a sample.
func (m *model) maySample(req *core.Query) bool {
	if len(m.backends) <= scanLimit || req.Pods != nil && len(req.Pods) <= 2*sampleSize {
		return false
	}
	switch m.selector.(type) {
	case balance.LeastConnections, balance.CacheAware, *balance.PeakEWMA, *balance.Lanes:
		return true
	default:
		return false
	}
}

// allowed reports whether b is not nil and req may use b's pod according to req.Pods.
func (b *backend) allowed(req *core.Query) bool {
	return b != nil && (req.Pods == nil || slices.Contains(req.Pods, b.pod.id))
}

// sampleLocked returns a random sample of the backends that req is allowed to use. It adds the backends that may have req's
// prompt cached, and one that has a connection which req could reuse. The result is valid only until p.pods.shortlist is
// filled again.
func (p *Pool) sampleLocked(now time.Time, m *model, req *core.Query) []*backend {
	p.pods.shortlist = p.pods.hinted(m, req, &p.prompts)
	add := func(b *backend) {
		if b != nil && !slices.Contains(p.pods.shortlist, b) {
			p.pods.shortlist = append(p.pods.shortlist, b)
		}
	}
	if b := m.connected.latest(now, p.options.ReuseWithin); m.prefersConnected(req, &p.options) && b.allowed(req) {
		add(b)
	}
	for range sampleSize {
		if req.Pods == nil {
			add(m.backends[p.rng.IntN(len(m.backends))])
		} else {
			add(p.pods.backend(req.Pods[p.rng.IntN(len(req.Pods))], m.name))
		}
	}
	return p.pods.shortlist
}

// A request that cannot be retried may reuse a connection only if the connection was in use a moment ago. If equally loaded
// pods were used in strict rotation, each such request to a lightly loaded pool would have to open a new connection. Such a
// request therefore prefers a pod with a recent connection.

const (
	// maxConnected limits how many idle connections to its pods a model remembers, so that requests can prefer those pods.
	maxConnected = 64

	// maxDetours is how many times in a row a pod with a recent connection may replace the pod that the selector chose. The
	// limit ensures that all pods still get requests, by which their health is judged.
	maxDetours = 15
)

// connected lists the pods on which a request has just ended and left a connection, oldest first.
type connected struct {
	ends    []ending
	detours int
}

type ending struct {
	on *backend
	at time.Time
}

// recordConnection records that the lease's request was served, and has left an idle connection, for which a later request
// may prefer its pod.
func (l *Lease) recordConnection(now time.Time) {
	if !l.slot.reuses {
		return
	}
	c := &l.backend.model.connected
	if len(c.ends) == maxConnected {
		c.ends = slices.Delete(c.ends, 0, maxConnected/2)
	}
	c.ends = append(c.ends, ending{l.backend, now})
}

// latest returns the backend with the most recently used connection, or nil if that connection has been idle for longer
// than maxIdle.
func (c *connected) latest(now time.Time, maxIdle time.Duration) *backend {
	if n := len(c.ends); n > 0 && now.Sub(c.ends[n-1].at) <= maxIdle {
		return c.ends[n-1].on
	}
	return nil
}

// take removes the most recently used connection to b from the list, because a request is about to reuse it. It reports
// whether there was one that had been idle for at most maxIdle.
func (c *connected) take(now time.Time, b *backend, maxIdle time.Duration) bool {
	for i := len(c.ends) - 1; i >= 0 && now.Sub(c.ends[i].at) <= maxIdle; i-- {
		if c.ends[i].on == b {
			c.ends = slices.Delete(c.ends, i, i+1)
			return true
		}
	}
	return false
}

// prefersConnected reports whether req should go to a pod with a recent connection when several pods are equally loaded.
func (m *model) prefersConnected(req *core.Query, o *Options) bool {
	if o.ReuseWithin <= 0 || req.Replayable || req.Frontend != core.HTTP || len(req.Prefix) > 0 {
		return false
	}
	switch m.selector.(type) {
	case balance.LeastConnections, balance.CacheAware:
		return true
	default:
		return false
	}
}

// preferConnected returns the index of the candidate to use, given that the selector has picked the index chosen. If
// that pod has no recent connection and an equally loaded pod has one, it returns the other pod's index. Otherwise it
// returns chosen.
func (choice *podChoice) preferConnected(now time.Time, m *model, chosen int, o *Options) int {
	c := &m.connected
	maxIdle := o.ReuseWithin
	if c.take(now, choice.backends[chosen], maxIdle) {
		return chosen
	}
	other := slices.Index(choice.backends, c.latest(now, maxIdle))
	if other < 0 || c.detours >= maxDetours || !equallyLoaded(&choice.candidates[other], &choice.candidates[chosen]) {
		c.detours = 0
		return chosen
	}
	c.detours++
	c.take(now, choice.backends[other], maxIdle)
	return other
}

func equallyLoaded(a, b *balance.Candidate) bool {
	return a.InFlight == b.InFlight && a.Slots == b.Slots && a.ModelInFlight == b.ModelInFlight && a.ModelSlots == b.ModelSlots &&
		a.Prefill == b.Prefill && max(a.Pace, core.Whole) == max(b.Pace, core.Whole)
}
