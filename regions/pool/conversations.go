package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// ledger connects a model's [conversations.Ledger] to the model's pods and requests.
type ledger struct {
	conversations.Ledger

	model   conversations.Name  // the hash of the model's name, by which peers know the model
	pods    []conversations.Pod // the pods of the last update
	updated time.Time
	isOn    bool // conversations are tracked: the operator's setting allows it, and a pod may cache prompts
}

// currentLedger returns m's ledger, after updating the ledger if that is due.
func (m *model) currentLedger(now time.Time, ev *events, o *Options) *conversations.Ledger {
	if now.Sub(m.ledger.updated) < conversations.UpdateEvery {
		return &m.ledger.Ledger
	}
	m.ledger.updated = now
	overflow := conversations.Spill
	if o.CacheOverflow != nil {
		overflow = o.CacheOverflow(m.name)
	}
	// While no pod is in rotation, the ledger keeps its previous pods. A short outage would otherwise release all the
	// requests that wait for room in a cache at once.
	m.ledger.isOn = overflow != conversations.Ignore && slices.ContainsFunc(m.backends, (*backend).mayCache)
	if !m.ledger.isOn && len(m.backends) > 0 {
		m.ledger.pods = nil
	} else if pods := m.ledgerPods(o); len(pods) > 0 {
		m.ledger.pods = pods
	}
	m.ledger.Update(now, overflow, m.ledger.pods)
	if m.ledger.HasNews() {
		ev.loadChanged()
	}
	return &m.ledger.Ledger
}

// ledgerName returns the hash by which ledgers know the pod. It is also the pod's key in Pool.holders.
func (p *pod) ledgerName() conversations.Name { return conversations.Name(p.holder) }

// newTurnLocked adds req to m's ledger and returns its turn. It returns nil if the ledger does not track the request.
func (p *Pool) newTurnLocked(now time.Time, m *model, req *core.Query) *conversations.Turn {
	if len(req.Prefix) == 0 {
		return nil
	}
	if ledger := m.currentLedger(now, &p.events, &p.options); !ledger.Tracks(&req.Request) || !m.ledger.isOn && !ledger.KnowsSize() {
		return nil
	}
	p.turns++
	const spread = 0x9e3779b97f4a7c15 // keeps the turn IDs of agents with similar seeds apart
	return m.ledger.Arrive(now, p.options.Seed*spread+p.turns, uint32(sender.Of(&req.Request)), &req.Request)
}

// waitingTurnLocked returns the ledger of req's model, and the turn that [Pool.AnnounceTurn] has made for req. The turn is nil
// once it has started or ended.
func (p *Pool) waitingTurnLocked(now time.Time, req *core.Query) (*conversations.Ledger, *conversations.Turn) {
	m := p.models.byName[req.Model]
	if m == nil {
		m = p.models.removed[req.Model]
	}
	if m == nil {
		return nil, nil
	}
	return &m.ledger.Ledger, m.currentLedger(now, &p.events, &p.options).Waiting(req.Announced)
}

// AnnounceTurn adds a request that is still looking for a pod or a region to its model's ledger, and holds the request back if
// the caches have no room for its conversation. Store the result in [core.Query.Announced]. Unless the result is 0,
// call [Pool.ConcludeTurn] when the search ends.
//
// A request that has From set, because another region has sent it, cannot wait. It is therefore not held back if its
// conversation has already moved to this region.
func (p *Pool) AnnounceTurn(now time.Time, req core.Query) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[req.Model]
	if m == nil || !m.currentLedger(now, &p.events, &p.options).KnowsSize() {
		return 0 // the ledger will get the request when it starts
	}
	t := p.newTurnLocked(now, m, &req)
	if t == nil {
		return 0
	}
	hasRun := len(req.Tried) > 0 || req.Fingerprint != core.Fingerprint{}
	hasMovedHere := req.From != "" && t.IsReturning()
	if !hasRun && !hasMovedHere {
		m.ledger.Hold(now, t, func(pod conversations.Name) bool { return p.pods.usable(pod, &req) != nil })
	}
	p.events.loadChanged()
	return t.ID
}

// usable returns the named pod's backend for req's model if that backend meets req's constraints, and otherwise nil.
func (ps *podSet) usable(name conversations.Name, req *core.Query) *backend {
	holder := ps.byHolder[prefix.Holder(name)]
	if holder == nil {
		return nil
	}
	b := holder.backend(req.Model)
	if !b.allowed(req) || !b.fits(req) {
		return nil
	}
	return b
}

// AdviseTurn returns in which region req should run, judging by room in the caches. req must have been announced with
// [Pool.AnnounceTurn], and targets lists the regions that it may spill over to.
func (p *Pool) AdviseTurn(now time.Time, req *core.Query, targets []conversations.Target) conversations.Advice {
	p.mu.Lock()
	defer p.mu.Unlock()
	ledger, t := p.waitingTurnLocked(now, req)
	if t == nil {
		return conversations.Advice{}
	}
	return ledger.Advise(now, t, targets)
}

// AskText records a request of the region's own clients, and returns its shared text; see [conversations.Ledger.Ask].
func (p *Pool) AskText(now time.Time, req *core.Query, longest prefix.Match) soonest.Text {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m := p.models.byName[req.Model]; m != nil {
		return m.currentLedger(now, &p.events, &p.options).Ask(now, &req.Request, longest, m.caches.retention.Evicted(now))
	}
	return soonest.Text{}
}

// ConcludeTurn records in the ledger that req, which was passed to [Pool.AnnounceTurn], no longer looks for a pod or a region.
// movedTo is the region to which the request has been sent, or empty if it was not sent to another region.
func (p *Pool) ConcludeTurn(now time.Time, req *core.Query, movedTo core.RegionID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch ledger, t := p.waitingTurnLocked(now, req); {
	case t == nil: // the request has started on a local pod, and its lease will end the turn
		return
	case movedTo != "":
		ledger.Move(now, t, movedTo)
	default:
		ledger.End(now, t, &core.Outcome{End: core.EndNotStarted})
	}
	p.events.loadChanged()
}

// keepToRoomLocked applies if req has reserved cache memory on a pod. It drops the other candidates whose caches cannot
// spare room for req. If no candidate would be left, the pod with the reservation becomes the candidate although it is full,
// and the request waits for it, inside the pod if that is allowed and otherwise in the gateway.
func (p *Pool) keepToRoomLocked(now time.Time, choice *podChoice, m *model, req *core.Query) {
	t := m.ledger.Waiting(req.Announced)
	if t == nil {
		return
	}
	reserved := p.pods.usable(m.ledger.Reserved(t), req)
	if reserved == nil || reserved.open() == 0 || !reserved.trusted() {
		return
	}
	hasRoom := func(b *backend) bool { return m.ledger.Allows(t, b.pod.ledgerName()) }
	if !slices.ContainsFunc(choice.backends, hasRoom) {
		c, _ := reserved.candidate(now, reserved.open())
		switch {
		case !p.reserves.restrains(now, req) && reserved.mayQueue(now, req, c.ModelInFlight, &p.options):
		case req.HeldSince.IsZero():
			return
		default:
			choice.awaited = append(choice.awaited, reserved)
		}
		p.prompts.describeCache(now, reserved, req, &c)
		choice.add(reserved, &c)
	}
	choice.prefer(hasRoom)
}

// preferRoomyCaches drops the candidates whose caches a long conversation would overfill, unless that leaves none or the
// request has reserved cache memory. Equal caches need no such rule, because the selector fills them evenly.
func (choice *podChoice) preferRoomyCaches(m *model, req *core.Query) {
	t := m.ledger.Waiting(req.Announced)
	if t == nil || m.ledger.Reserved(t) != 0 || !m.ledger.HasUnequalCaches() {
		return
	}
	meanFill := m.ledger.MeanFill(t)
	choice.prefer(func(b *backend) bool { return !m.ledger.Overfills(t, b.pod.ledgerName(), meanFill) })
}

// startTurn records in the model's ledger that req has started on the lease's pod. A prompt that the ledger does not track
// is reported only to the meter that measures the size of the pod's cache.
func (l *Lease) startTurn(now time.Time, req *core.Query) {
	m := l.backend.model
	l.prompt.turn = m.ledger.Waiting(req.Announced)
	if l.prompt.turn == nil {
		l.prompt.turn = l.pool.newTurnLocked(now, m, req)
	}
	if l.prompt.turn != nil {
		m.ledger.Start(now, l.prompt.turn, l.backend.pod.ledgerName())
		return
	}
	const bytesPerToken = 4
	fresh := req.PromptBytes - l.backend.cache.match.Whole.Bytes
	l.backend.cache.sharedMeter().SendShort(int64(req.PromptBytes/bytesPerToken), int64(max(0, fresh)/bytesPerToken))
}

// ConversationPods returns, for autoscalers, the number of pods whose caches the named model's active conversations would fill.
// pods is only this agent's part of that number, and low is the part of pods that is due to conversations of low priority.
// The result is as of the last call of [Pool.Models].
func (p *Pool) ConversationPods(name core.ModelName) (pods, low float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m := p.models.byName[name]; m != nil {
		return m.ledger.Demand()
	}
	return 0, 0
}

// ReportConversations encodes the changes in this agent's conversations since the last call. The region's other agents pass the
// report to [Pool.MergeConversations].
func (p *Pool) ReportConversations(now time.Time) (report []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.models.inOrder() {
		report = m.ledger.AppendReport(report, now, m.ledger.model)
	}
	return report
}

// MergeConversations adds the changes in a peer's conversations to this agent's ledgers. report is the peer's result of
// [Pool.ReportConversations]. It returns an error if the report is malformed.
func (p *Pool) MergeConversations(now time.Time, report []byte) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return conversations.Merge(now, report, func(hash conversations.Name) *conversations.Ledger {
		for _, m := range p.models.inOrder() {
			if m.ledger.model == hash {
				return m.currentLedger(now, &p.events, &p.options)
			}
		}
		return nil
	})
}

// ledgerPod describes the backend's cache for the model's ledger. stated is the size in tokens that the operator has set,
// or 0.
func (b *backend) ledgerPod(stated int64) conversations.Pod {
	pod := conversations.Pod{Name: b.pod.ledgerName(), Tokens: b.cache.reported, Meter: b.cache.sharedMeter()}
	switch {
	case stated > 0:
		pod.Tokens = stated
		pod.Proven = stated
		pod.EvictsAt = stated
	case pod.Meter != nil:
		pod.Tokens = pod.Meter.Estimate.Tokens(b.cache.reported)
		pod.Proven = pod.Meter.Estimate.Assured()
		if pod.Meter.Estimate.Evicts() {
			pod.EvictsAt = pod.Tokens
		}
	}
	if b.facts.Engine == "" || pod.Tokens == 0 && pod.Proven == 0 {
		return pod
	}
	var others float64
	for _, other := range b.pod.backends {
		if other != b && b.sharesCacheWith(other) {
			others += other.model.ledger.TokensPerPod()
		}
	}
	return pod.Sharing(b.model.ledger.TokensPerPod(), others)
}

// ledgerPods describes the caches of m's pods in rotation, for m's ledger. A new pod is left out until it reports the
// size of its cache, or has served a request without reporting a size.
func (m *model) ledgerPods(o *Options) (pods []conversations.Pod) {
	var stated int64
	if o.CacheTokens != nil {
		stated = o.CacheTokens(m.name)
	}
	isMetered := func(b *backend) bool { return b.cache.sharedMeter() != nil }
	if stated == 0 && m.ledger.IsEmpty() && len(m.ledger.pods) == 0 && !slices.ContainsFunc(m.backends, isMetered) {
		return nil // no cache is known, as for any model that is not an LLM
	}
	for _, b := range m.backends {
		if b.open() == 0 || b.fenced() {
			continue
		}
		if pod := b.ledgerPod(stated); pod.Tokens > 0 || b.requests.served > 0 {
			pods = append(pods, pod)
		}
	}
	return pods
}
