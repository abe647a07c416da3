package engine

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/place/placetest"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/placement/spill"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// outcome is the result of a request at a gateway.
type outcome uint8

const (
	served outcome = iota + 1
	busy           // rejected before starting: no pod or no capacity
	broken         // a truncated stream, or an error of the gateway
	erred          // a pod's error response
	reset          // the gateway died; only clients tell this from broken
)

// caller receives a gateway's response. It is a client, or the gateway that spilled the
// request.
type caller interface {
	first()              // the first response byte leaves the gateway
	ended(how outcome)   // called once, last
	notify(requestEvent) // intermediate events
}

// requestEvent is a step in a request's progress, reported for statistics.
type requestEvent struct {
	trying  bool // a pod was chosen
	sent    bool // sent to a pod
	resumed bool // the stream was resumed on another pod
	moved   bool // spilled over to the region whose index is in the next field
	region  int
	harm    *Harm // sent to a faulty pod
	output  bool  // a pod has streamed some tokens; see [gpu.Sequence.Output]
	cached  int   // a pod has finished the request, and had so many prompt tokens cached
	// retryAfter is the delay that the queue has named in its refusal.
	retryAfter time.Duration
	// provider is the hosted provider to which the request was sent, or nil.
	provider *simulations.Provider
}

// exchange is the state of a request at one agent.
type exchange struct {
	agent   *agent
	caller  caller
	req     core.Query
	work    work
	begun   time.Time
	search  place.Search
	policy  retry.Policy
	resumes resume.Resumes
	resort  resort
	turn    queueGrant
	ticket  *admit.Ticket
	over    bool
	slot    int // index in agent.exchanges

	// The current attempt, on either a pod or another region.
	lease      *pool.Lease
	pod        *pod
	seq        *gpu.Sequence
	spillLease place.SpillLease
	remote     *exchange
	began      time.Time
	flowing    time.Time // when its output began
	streaming  bool      // the pod has sent its first token
	made       int       // tokens when markProgress last looked

	places  int           // see setFairShare
	offered time.Time     // when it last joined the queue
	queued  time.Duration // spent in the queue
	waited  time.Duration // until the first byte was sent to the caller

	hold   time.Duration // see watchdog.Holds
	copy   *exchange     // runs beside the current attempt; it becomes remote when it delivers
	copied bool          // see evict.First
	// demandsCopy means that the region that the request came from is to copy it.
	demandsCopy bool

	started   bool // the first byte was sent to the caller
	cached    int  // prompt tokens that the pod which finished the request has reported as cached
	delivered int  // output tokens delivered by earlier attempts
}

// work describes the size and content of a request.
type work struct {
	prompt, answer int // tokens
	streams        bool
	invalid        bool          // every pod answers with an error
	fatal          bool          // every pod dies after its first token
	killed         bool          // a pod of the region that it comes from has died with it
	prefixes       []gpu.Prefix  // prompt prefixes shared with other requests
	conversation   uint64        // conversation ID, or 0
	timeout        time.Duration // that the client states, or 0
	ownText        uint64        // names the rest of a prompt outside a conversation, or is 0
}

// bytesPerToken converts tokens to the bytes that gateways count.
const bytesPerToken = 4

// overflow adapts spill.Spiller to place.Spiller and reports leases to the observer.
type overflow struct {
	*spill.Spiller
	placetest.SameCopies
	agent *agent
}

// Spill implements place.Spiller.
func (o overflow) Spill(now time.Time, req core.Query, must bool) (place.SpillLease, bool) {
	lease, ok := o.Spiller.Spill(now, req, must)
	if !ok {
		return nil, false
	}
	return o.watch(now, &req, lease, must), true
}

// watch reports a lease, and later its end, to the observer.
func (o overflow) watch(now time.Time, req *core.Query, lease place.SpillLease, must bool) place.SpillLease {
	notify := o.agent.w.observer.Spilled
	if notify == nil {
		return lease
	}
	out := Spill{Process: o.agent.process(), Source: o.agent.region.spec.Name, To: lease.Region(), Model: req.Model, Guest: req.From != "", Must: must, Counted: o.agent.budgetedAt}
	row, _ := o.Row(now, req.Model)
	for _, t := range slices.Concat(row.Targets, row.Further) {
		if t.Region == out.To {
			out.Budget = t.Budget
		}
	}
	return &watchedLease{lease, notify(out)}
}

// watchedLease calls ended when the lease is released.
type watchedLease struct {
	place.SpillLease
	ended func()
}

// Done implements place.SpillLease.
func (l *watchedLease) Done(now time.Time, out core.Outcome) {
	l.SpillLease.Done(now, out)
	l.ended()
}

// enter starts a request at the agent. req.From is set for a spilled request.
func (a *agent) enter(req core.Query, k work, g caller, turn queueGrant) *exchange {
	req.PromptBytes, req.Prefix = k.prompt*bytesPerToken, nil
	req.BodyBytes = req.PromptBytes
	req.Blocks = k.blocks()
	if a.region.balance(req.Model) == balance.CacheAwareName {
		req.Prefix = req.Blocks
	}
	s := &exchange{agent: a, caller: g, req: req, work: k, turn: turn, begun: a.w.clock.Time()}
	s.offerProviders()
	a.local.Prepare(&s.req, &s.search, &s.policy, proxy.DefaultLimits().Placement())
	s.useBalancer()
	if turn.granted {
		s.req.MaxWait = turn.maxWait
		s.search.GrantTurn(s.begun, turn.age)
	}
	a.pool.CountArrival(req.Model)
	s.register()
	s.acquire()
	return s
}

// register adds the exchange to its agent's.
func (s *exchange) register() {
	a := s.agent
	s.slot, a.exchanges = len(a.exchanges), append(a.exchanges, s)
	s.policy.Tries.Begin(s.begun, &s.req.Request)
	if s.work.killed {
		s.policy.CarryKill()
	}
	if a.w.observer.Repeated != nil {
		s.policy.Charged = s.reportCharge
	}
	if notify := a.w.observer.Entered; notify != nil {
		notify(a.process(), s.req.Model)
	}
}

func (s *exchange) now() time.Time { return s.agent.w.clock.Time() }

// after schedules do, unless the exchange ends first.
func (s *exchange) after(d time.Duration, do func()) {
	s.agent.w.clock.After(d, func() {
		if !s.over {
			do()
		}
	})
}

// cancel ends the exchange because the caller has disconnected.
func (s *exchange) cancel() {
	if s.over {
		return
	}
	if s.ticket != nil {
		_ = s.agent.queues.Withdraw(s.now(), s.ticket, admit.Late)
		s.leaveQueue()
	}
	s.reportWait(true)
	s.abandon(core.EndClientGone)
	s.close()
}

// abandon aborts the current attempt and releases its lease.
func (s *exchange) abandon(how core.End) {
	if s.remote != nil {
		s.remote.cancel()
		s.remote = nil
	}
	if s.spillLease != nil {
		s.spillLease.Done(s.now(), core.Outcome{End: how, SawBytes: s.started})
		s.spillLease = nil
	}
	if s.lease != nil {
		if s.seq != nil {
			s.pod.gpu.Drop(s.seq)
		}
		s.release(how)
	}
}

// end closes the exchange and reports the outcome to the caller.
func (s *exchange) end(how outcome) {
	if !s.over {
		if how != served {
			s.search.End(s.now())
		}
		s.reportWait(false)
		s.close()
		s.caller.ended(how)
	}
}

func (s *exchange) close() {
	a := s.agent
	s.over, s.ticket = true, nil
	s.setFairShare(0)
	s.conclude()
	s.dropCopy()
	s.leaveProvider()
	s.policy.ClearSuspicion()
	last := len(a.exchanges) - 1
	a.exchanges[s.slot], a.exchanges[last].slot = a.exchanges[last], s.slot
	a.exchanges[last], a.exchanges = nil, a.exchanges[:last]
	a.local.Retries.End(s.req.Model)
}

// send starts an attempt at a destination that has been claimed.
func (s *exchange) send(to place.Place) {
	s.setFairShare(1)
	if to.Pod != nil {
		s.start(to.Pod)
	} else {
		s.spillTo(to.Region)
	}
}

// reject ends a request for which the fleet has no destination, unless a provider takes it.
func (s *exchange) reject() {
	switch {
	case s.started:
		s.end(broken)
	case !s.sendToProvider():
		s.end(busy)
	}
}
