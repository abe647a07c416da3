package pool

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	defaultLowShare core.Permille = 750

	// reserveFor is how long a model keeps some slots from requests of low priority after its last request of a higher priority.
	reserveFor = 15 * time.Minute

	// peerReserveFor is how long this agent keeps slots from requests of low priority after another agent has reported doing
	// so. Agents repeat that report with every status.
	peerReserveFor = 10 * core.StatusEvery
)

// reserve is a model's state for keeping some slots free for requests of normal and high priority.
type reserve struct {
	until, peerUntil time.Time // when the reserve ends, by this agent's requests and by the peers' reports
	lowInFlight      int
}

// reserves holds the reserve of each model.
type reserves struct {
	lowShare atomic.Int64                // in permille; see Pool.SetLowShare
	byModel  map[core.ModelName]*reserve // guarded by the pool's lock
}

// SetLowShare sets the share of a pod's capacity up to which requests of low priority may start on the pod, while the model
// also gets requests of a higher priority. Zero selects three quarters. With [core.Whole], no slots are kept free, and
// requests of low priority are counted like all others.
func (p *Pool) SetLowShare(share core.Permille) {
	p.reserves.lowShare.Store(int64(share))
}

// share returns the share of a pod's capacity up to which requests of low priority may start.
func (rs *reserves) share() core.Permille {
	return cmp.Or(core.Permille(rs.lowShare.Load()), defaultLowShare)
}

func (rs *reserves) yields(class core.Class) bool {
	return class < core.ClassNormal && rs.share() < core.Whole
}

// UsesSpareCapacity reports whether requests of the given class take only spare capacity, and so are left out of the load by
// which directors plan.
func (p *Pool) UsesSpareCapacity(class core.Class) bool { return p.reserves.yields(class) }

// ShareReserves makes this agent keep slots from requests of low priority for each model for which any agent in region does
// so. That is needed because a batch job and interactive users may reach different agents. Call it with every status. region
// may be nil.
func (p *Pool) ShareReserves(now time.Time, region *core.Region) {
	if region == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range region.Models {
		status := &region.Models[i]
		if r := p.reserves.byModel[status.Name]; r != nil && status.Reserves {
			r.peerUntil = now.Add(peerReserveFor)
		}
	}
}

// AddLowQueued updates models, a result of [Pool.Models], with the number of queued requests of low priority, which low
// gives by model. Those requests do not count toward the expected wait, because all other requests overtake them.
func (p *Pool) AddLowQueued(models []core.ModelStatus, low map[core.ModelName]int) {
	if !p.UsesSpareCapacity(core.ClassLow) {
		return
	}
	for i := range models {
		m := &models[i]
		m.LowQueued = min(m.Queued, uint32(max(0, low[m.Name])))
		m.Wait = expectedWait(m)
	}
}

// renew makes req's model keep some slots from requests of low priority for another reserveFor, if req needs a
// slot and has more than low priority.
func (rs *reserves) renew(now time.Time, req *core.Request) {
	if req.Class >= core.ClassNormal && !req.NoSlot {
		rs.byModel[req.Model].until = now.Add(reserveFor)
	}
}

// restrains reports whether req must leave some slots free, because it has low priority and its model has recently had
// requests of a higher priority. A request that resumes a stream, or whose state is on a pod, is exempt, because it belongs
// to work that has already been admitted.
func (rs *reserves) restrains(now time.Time, req *core.Query) bool {
	if !rs.yields(req.Class) || req.UsesReserve || req.Fingerprint != (core.Fingerprint{}) || Pinned(*req) {
		return false
	}
	r := rs.byModel[req.Model]
	return now.Before(r.until) || now.Before(r.peerUntil)
}

// isReserved reports whether b's remaining free slots are reserved for higher priorities, so that req may not take
// one. If this agent has no request of low priority running for the model, req may take any slot, so that a batch job never
// starves.
func (rs *reserves) isReserved(now time.Time, b *backend, req *core.Query, o *Options) bool {
	if !rs.restrains(now, req) {
		return false
	}
	r := rs.byModel[req.Model]
	return r.lowInFlight > 0 && b.expectedLoad(now) >= rs.lowLimit(now, b, o)
}

// lowLimit returns the load at which b gets no more requests of low priority.
func (rs *reserves) lowLimit(now time.Time, b *backend, o *Options) int {
	given, _ := b.given(now, o)
	return max(1, b.size.estimator.Share(now, given, b.size.Size, rs.share())*b.open()/b.size.Slots)
}
