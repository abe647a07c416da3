package pool

import (
	"cmp"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

const (
	defaultLowShare regions.Permille = 750

	// reserveFor is how long after a request of higher priority a model keeps slots from low requests.
	reserveFor = 15 * time.Minute

	// peerReserveFor is how long another agent's word on that holds. It is repeated with every status.
	peerReserveFor = 10 * regions.StatusEvery
)

// reserve is the state with which a model keeps slots free for requests above low priority.
type reserve struct {
	until, peerUntil time.Time // by this agent's requests, and by those of the region's other agents
	lowInFlight      int
}

// SetLowShare sets how full a pod may be for a request of low priority to start on it, while its model has other
// requests too. Zero selects three quarters. With [regions.Whole], low requests are counted like all others.
func (p *Pool) SetLowShare(share regions.Permille) {
	p.lowShare.Store(int64(share))
}

func (p *Pool) currentLowShare() regions.Permille {
	return cmp.Or(regions.Permille(p.lowShare.Load()), defaultLowShare)
}

// Yields reports whether requests of a class take only spare capacity, and so are left out of the plan.
func (p *Pool) Yields(class regions.Class) bool {
	return class < regions.ClassNormal && p.currentLowShare() < regions.Whole
}

// ShareReserves keeps a reserve for each model for which an agent of the region reports one, since a job and the users
// may reach different agents. Call it with every status. region may be nil.
func (p *Pool) ShareReserves(now time.Time, region *regions.Region) {
	if region == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range region.Models {
		status := &region.Models[i]
		if r := p.reserves[status.Name]; r != nil && status.Reserves {
			r.peerUntil = now.Add(peerReserveFor)
		}
	}
}

// AddLowQueued completes the result of [Pool.Models] with how many of the queued requests have low priority. They do
// not count toward the wait, because all others overtake them.
func (p *Pool) AddLowQueued(models []regions.ModelStatus, low map[regions.ModelName]int) {
	if !p.Yields(regions.ClassLow) {
		return
	}
	for i := range models {
		m := &models[i]
		m.LowQueued = min(m.Queued, uint32(max(0, low[m.Name])))
		m.Wait = expectedWait(m)
	}
}

// renewReserveLocked notes a request that wants a slot.
func (p *Pool) renewReserveLocked(now time.Time, req *regions.Request) {
	if req.Class >= regions.ClassNormal && !req.Aside {
		p.reserves[req.Model].until = now.Add(reserveFor)
	}
}

// restrainsLocked reports whether a request must leave the reserve alone. A continuation, or a request whose state is
// on a pod, belongs to work that has already been admitted.
func (p *Pool) restrainsLocked(now time.Time, req *regions.Request) bool {
	if !p.Yields(req.Class) || req.UsesReserve || req.Same != (regions.Fingerprint{}) || Pinned(*req) {
		return false
	}
	r := p.reserves[req.Model]
	return now.Before(r.until) || now.Before(r.peerUntil)
}

// isReservedLocked reports whether the free slots of b are kept from a request. An agent's only low request may take
// any slot, so that a job never starves.
func (p *Pool) isReservedLocked(now time.Time, b *backend, req *regions.Request) bool {
	if !p.restrainsLocked(now, req) {
		return false
	}
	r := p.reserves[req.Model]
	return r.lowInFlight > 0 && b.load(now)+b.unreportedByPeers(now) >= p.lowLimitLocked(now, b)
}

// lowLimitLocked returns the load at which b gets no more low requests.
func (p *Pool) lowLimitLocked(now time.Time, b *backend) int {
	given, _ := b.given(now, &p.options)
	return max(1, b.estimator.Share(now, given, b.size, p.currentLowShare())*b.open()/b.slots)
}

// countLow adjusts the number of slots that low requests hold, if the lease is for one.
func (l *Lease) countLow(by int) {
	if l.low != nil {
		l.low.lowInFlight += by
	}
}
