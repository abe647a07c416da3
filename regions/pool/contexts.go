package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/conversations"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/caches/kvcache"
	"github.com/rhumb-lb/rhumb/regions/internal/tenants/sender"
)

// This file connects each model's [conversations.Ledger] to its pods and requests.

// ledgerLocked returns a model's ledger, which it updates if that is due.
func (p *Pool) ledgerLocked(now time.Time, m *model) *conversations.Ledger {
	if now.Sub(m.ledgerUpdated) < conversations.UpdateEvery {
		return &m.ledger
	}
	m.ledgerUpdated = now
	overflow := conversations.Spill
	if p.options.CacheOverflow != nil {
		overflow = p.options.CacheOverflow(m.name)
	}
	// While no pod is in rotation, the last ones stay. A short outage would otherwise admit all held requests at once.
	m.countsContexts = overflow != conversations.Ignore && slices.ContainsFunc(m.backends, (*backend).mayCache)
	if !m.countsContexts && len(m.backends) > 0 {
		m.ledgerPods = nil
	} else if pods := p.ledgerPodsLocked(m); len(pods) > 0 {
		m.ledgerPods = pods
	}
	m.ledger.Update(now, overflow, m.ledgerPods)
	if m.ledger.HasNews() {
		p.notifyLoaded()
	}
	return &m.ledger
}

// name returns the pod's name in ledgers, which is its key in Pool.holders.
func (p *pod) name() conversations.Name { return conversations.Name(p.holder) }

// newTurnLocked adds a request to its model's ledger, or returns nil if the request does not count.
func (p *Pool) newTurnLocked(now time.Time, m *model, req *regions.Request) *conversations.Turn {
	if !conversations.Counts(req) {
		return nil
	}
	if ledger := p.ledgerLocked(now, m); !m.countsContexts && !ledger.KnowsSize() {
		return nil
	}
	p.turns++
	const spread = 0x9e3779b97f4a7c15 // keeps agents with similar seeds apart
	return m.ledger.Arrive(now, p.options.Seed*spread+p.turns, uint32(sender.Of(req)), req)
}

// waitingTurnLocked returns the turn that [Pool.Announce] has made for a request, or nil once that has started or ended.
func (p *Pool) waitingTurnLocked(now time.Time, req *regions.Request) (*conversations.Ledger, *conversations.Turn) {
	m := p.models[req.Model]
	if m == nil {
		m = p.removed[req.Model]
	}
	if m == nil {
		return nil, nil
	}
	return &m.ledger, p.ledgerLocked(now, m).Waiting(req.Announced)
}

// Announce counts the context of a request that has yet to find a destination, and holds the request back if it has no room. The result is
// for [regions.Request.Announced]. Unless it is 0, call [Pool.Conclude] when the search ends. A request that has From set cannot wait, so it
// is not held back if its conversation has moved here.
func (p *Pool) Announce(now time.Time, req regions.Request) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[req.Model]
	if m == nil || !p.ledgerLocked(now, m).KnowsSize() {
		return 0 // the request is counted when it starts
	}
	t := p.newTurnLocked(now, m, &req)
	if t == nil {
		return 0
	}
	hasRun := len(req.Tried) > 0 || req.Same != regions.Fingerprint{}
	hasMovedHere := req.From != "" && t.IsReturning()
	if !hasRun && !hasMovedHere {
		m.ledger.Hold(now, t, func(pod conversations.Name) bool { return p.usableLocked(pod, &req) != nil })
	}
	p.notifyLoaded()
	return t.ID
}

// usableLocked returns the named pod's backend if that may serve a request, and otherwise nil.
func (p *Pool) usableLocked(name conversations.Name, req *regions.Request) *backend {
	holder := p.holders[kvcache.Holder(name)]
	if holder == nil {
		return nil
	}
	b := holder.backend(req.Model)
	if !b.allowed(req) || !b.fits(req) {
		return nil
	}
	return b
}

// Advise returns where an announced request should run, given the regions that it may spill over to.
func (p *Pool) Advise(now time.Time, req *regions.Request, targets []conversations.Target) conversations.Advice {
	p.mu.Lock()
	defer p.mu.Unlock()
	ledger, t := p.waitingTurnLocked(now, req)
	if t == nil {
		return conversations.Advice{}
	}
	return ledger.Advise(now, t, targets)
}

// Conclude ends the announcement of a request. movedTo is the region to which it has been sent, or empty.
func (p *Pool) Conclude(now time.Time, req *regions.Request, movedTo regions.ID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch ledger, t := p.waitingTurnLocked(now, req); {
	case t == nil: // it has a lease
		return
	case movedTo != "":
		ledger.Move(now, t, movedTo)
	default:
		ledger.End(now, t, &regions.Outcome{End: regions.EndNotStarted})
	}
	p.notifyLoaded()
}

// keepToRoomLocked removes the candidates that lack room for a request which has room reserved. If none would be left, the
// request waits for its reserved pod, as in addWarmPodsLocked.
func (p *Pool) keepToRoomLocked(now time.Time, choice *podChoice, m *model, req *regions.Request) {
	t := m.ledger.Waiting(req.Announced)
	if t == nil {
		return
	}
	reserved := p.usableLocked(m.ledger.Reserved(t), req)
	if reserved == nil || reserved.open() == 0 || !reserved.trusted() {
		return
	}
	hasRoom := func(b *backend) bool { return m.ledger.Allows(t, b.pod.name()) }
	if !slices.ContainsFunc(choice.backends, hasRoom) {
		c, _ := reserved.candidate(now, reserved.open())
		switch {
		case !p.restrainsLocked(now, req) && reserved.mayQueue(now, c.ModelInFlight, &p.options):
		case req.HeldSince.IsZero():
			return
		default:
			choice.awaited = append(choice.awaited, reserved)
		}
		p.describeCache(now, reserved, req, &c)
		choice.add(reserved, &c)
	}
	choice.prefer(hasRoom)
}

// preferRoomyCaches drops the candidates whose caches a long conversation would overfill, unless that leaves none or the request
// has reserved cache memory.
func (choice *podChoice) preferRoomyCaches(m *model, req *regions.Request) {
	t := m.ledger.Waiting(req.Announced)
	if t == nil || m.ledger.Reserved(t) != 0 {
		return
	}
	meanFill := m.ledger.MeanFill(t)
	choice.prefer(func(b *backend) bool { return !m.ledger.Overfills(t, b.pod.name(), meanFill) })
}

// startTurn records that the request's context is on the lease's pod.
func (l *Lease) startTurn(now time.Time, req *regions.Request) {
	m := l.backend.model
	l.turn = m.ledger.Waiting(req.Announced)
	if l.turn == nil {
		l.turn = l.pool.newTurnLocked(now, m, req)
	}
	if l.turn != nil {
		m.ledger.Start(now, l.turn, l.backend.pod.name())
		return
	}
	const bytesPerToken = 4
	fresh := req.PromptBytes - l.backend.cache.match.Whole.Bytes
	l.backend.cacheMeter().SendShort(int64(req.PromptBytes/bytesPerToken), int64(max(0, fresh)/bytesPerToken))
}

// ContextPods returns this agent's part of the pods whose caches a model's active conversations would fill, and how much
// of that part has low priority. It is as of the last call of [Pool.Models].
func (p *Pool) ContextPods(name regions.ModelName) (pods, low float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m := p.models[name]; m != nil {
		return m.ledger.Demand()
	}
	return 0, 0
}

// ReportContexts returns the changes of this agent's conversations since the last call, for [Pool.MergeContexts] in the region's other agents.
func (p *Pool) ReportContexts(now time.Time) (report []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.sortedModelsLocked() {
		report = m.ledger.AppendReport(report, now, m.hash)
	}
	return report
}

// MergeContexts applies another agent's result of [Pool.ReportContexts].
func (p *Pool) MergeContexts(now time.Time, report []byte) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return conversations.Merge(now, report, func(hash conversations.Name) *conversations.Ledger {
		for _, m := range p.sortedModelsLocked() {
			if m.hash == hash {
				return p.ledgerLocked(now, m)
			}
		}
		return nil
	})
}
