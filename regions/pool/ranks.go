package pool

import (
	"slices"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
)

// A data-parallel server has several ranks behind one address, each with its own batch and cache. The pool first chooses
// the server like any other pod, and then chooses one of the server's ranks in the same way. The request names that rank.
// Health, slots and counts of pods apply only to the server as a whole.

// rankRefusalLasts is how long requests name no rank after a server has refused a request that named one. In that time the
// server chooses the ranks itself.
const rankRefusalLasts = 5 * time.Minute

// rankFullAfter is how long a rank must report a queue before it counts as full. A shorter queue forms whenever the rank reads
// a long prompt.
const rankFullAfter = 5 * time.Second

// ranks holds the ranks of one server.
type ranks struct {
	all        []*rank
	reportedAt time.Time
	accepted   bool // the server has served a request that named a rank
	refusedAt  time.Time
}

type rank struct {
	number      int
	holder      string // the rank's name in the prefix index
	inFlight    int
	prefill     int // uncached prompt bytes of the starting streams
	others      int // requests of other agents and clients, as of the server's last report
	lastClaim   uint64
	reported    capacity.Load // the rank's gauges, as of the server's last report
	queuedSince time.Time     // zero unless the last report showed a queue
	recent      prefix.RecentText
	match       prefix.Match // scratch space for Claim
}

// SetRanks records the running and waiting requests of each data-parallel rank of the pod id. A rank that reports no numbers
// has -1 running requests. If the pod has fewer than two ranks, requests to it name no rank.
func (p *Pool) SetRanks(now time.Time, id core.PodID, loads []capacity.Load) {
	p.mu.Lock()
	defer p.mu.Unlock()
	server := p.pods.byID[id]
	if server == nil {
		return
	}
	if len(loads) < 2 {
		server.ranks = nil
		return
	}
	if server.ranks == nil || len(server.ranks.all) != len(loads) {
		server.ranks = newRanks(id, len(loads))
	}
	server.ranks.reportedAt = now
	// A report lags, so it may include requests of this agent that have ended since. Counting those as another client's
	// would make ranks seem busy at random. If this agent's requests roughly explain the total, no others are assumed.
	var own, total int
	for i, r := range server.ranks.all {
		r.recordGauges(now, loads[i])
		own += r.inFlight
		total += r.reportedRequests()
	}
	isOnlySender := len(p.peers) == 0 && total <= own+max(len(loads), own/2)
	for _, r := range server.ranks.all {
		r.others = max(0, r.reportedRequests()-r.inFlight)
		if isOnlySender {
			r.others = 0
		}
	}
}

func (r *rank) recordGauges(now time.Time, load capacity.Load) {
	r.reported = load
	switch {
	case load.Waiting <= 0:
		r.queuedSince = time.Time{}
	case r.queuedSince.IsZero():
		r.queuedSince = now
	}
}

func (r *rank) reportedRequests() int { return max(0, r.reported.Running+r.reported.Waiting) }

// haveRoom reports whether some rank has no queue. The queues of the other ranks then do not show how many requests the server
// can run. It reports false if rs is nil.
func (rs *ranks) haveRoom() bool {
	hasNoQueue := func(r *rank) bool { return r.reported.Running >= 0 && r.reported.Waiting == 0 }
	return rs != nil && slices.ContainsFunc(rs.all, hasNoQueue)
}

func newRanks(id core.PodID, count int) *ranks {
	made := &ranks{all: make([]*rank, count)}
	for i := range made.all {
		made.all[i] = &rank{number: i, holder: string(id) + " rank " + strconv.Itoa(i)}
	}
	return made
}

// count returns the number of ranks. A server that is not data-parallel, for which rs is nil, has one.
func (rs *ranks) count() int {
	if rs == nil {
		return 1
	}
	return len(rs.all)
}

// areNamed reports whether requests to the server should name a rank. It reports false if rs is nil, or if the server has
// recently refused a rank.
func (rs *ranks) areNamed(now time.Time) bool {
	return rs != nil && now.Sub(rs.refusedAt) >= rankRefusalLasts
}

// chooseRankLocked chooses a rank of b's pod for req, and returns the rank and how many bytes of the prompt it is expected
// to have cached. server is b's description as a candidate.
func (p *Pool) chooseRankLocked(now time.Time, b *backend, req *core.Query, server *balance.Candidate) (chosen *rank, cached int) {
	rs := b.pod.ranks
	candidates := p.scratch.rankCandidates[:0]
	longest := 0
	for _, r := range rs.all {
		r.match = prefix.Match{}
		if b.cache.match.Whole.Bytes > 0 && len(req.Prefix) > 0 {
			r.match = prefix.Within(now.Sub(b.cache.emptied), p.prompts.index.Find(now, r.holder, &req.Request))
		}
		longest = max(longest, r.match.Whole.Bytes)
	}
	for _, r := range rs.all {
		c := rs.candidate(now, r, server)
		var own prefix.Match
		if r.match.Whole.Bytes == longest {
			own = r.match
		}
		c.RecentBytes = r.recent.Besides(now, own)
		c.Cached = b.cache.retention.Expect(now, r.match)
		c.Continues = r.match.Continues
		candidates = append(candidates, c)
	}
	p.scratch.rankCandidates = candidates
	var selector balance.Selector = balance.CacheAware{}
	if byKey, ok := b.model.selector.(balance.Hash); ok {
		selector = byKey
	}
	i := selector.Select(now, *req, candidates)
	return rs.all[i], candidates[i].Cached
}

// candidate describes the rank r for a selector. The rank has its own load, and an equal share of the slots of server. It is
// taken to run that share at once, unless it has had a queue for rankFullAfter.
func (rs *ranks) candidate(now time.Time, r *rank, server *balance.Candidate) balance.Candidate {
	load := r.inFlight
	share := max(1, server.ModelSlots/core.MilliSlots(len(rs.all)))
	parallel := int((share + core.Slots(1) - 1) / core.Slots(1))
	if now.Sub(rs.reportedAt) <= freshFor {
		load += r.others
		if !r.queuedSince.IsZero() && now.Sub(r.queuedSince) >= rankFullAfter {
			parallel = max(1, r.reported.Running)
		}
	}
	return balance.Candidate{
		Pod: core.PodID(r.holder), LastClaim: r.lastClaim, Draw: server.Draw * uint32(r.number+1),
		InFlight: load, ModelInFlight: load, Slots: share, ModelSlots: share, Prefill: r.prefill,
		SharedBytes: server.SharedBytes, SharedUses: server.SharedUses,
		ServiceBytes: server.ServiceBytes, Parallel: parallel,
	}
}

// leaseRank is the rank of a data-parallel server on which a lease's request runs.
type leaseRank struct {
	chosen *rank // nil if the request names no rank
	of     *ranks
}

// endPrefill removes a stream's uncached prompt bytes from what the rank has yet to read.
func (r *leaseRank) endPrefill(uncached int) {
	if r.chosen != nil {
		r.chosen.prefill -= uncached
	}
}

func (r *leaseRank) release() {
	if r.chosen != nil {
		r.chosen.inFlight--
	}
}

// occupyRank counts the lease's request on a rank of its pod.
func (l *Lease) occupyRank(now time.Time, r *rank, req *core.Query) {
	l.rank = leaseRank{chosen: r, of: l.backend.pod.ranks}
	r.inFlight++
	r.prefill += l.stream.uncached
	if req.Streams { // the other agents do not report the ranks of their streams
		l.stream.work = r.prefill + l.backend.peers.backlog(now)/l.rank.of.count()
	}
	r.lastClaim = l.pool.claims
	if l.prompt.forecast != nil {
		l.prompt.forecast.Match = r.match
		l.pool.prompts.index.Add(now, r.holder, &req.Request)
		r.recent.Add(now, r.match, prefix.Bytes(len(req.Prefix)))
	}
}

// Rank returns the number of the data-parallel rank that the request should name. isChosen is false if the request should
// name none, and leave the choice to the pod.
func (l *Lease) Rank() (number int, isChosen bool) {
	if l.rank.chosen == nil {
		return 0, false
	}
	return l.rank.chosen.number, true
}

// PodAcceptsRanks reports whether the lease has a rank, and its pod is known to accept requests that name a rank. Until that is
// known, an error from the pod may just mean that it rejects the name.
func (l *Lease) PodAcceptsRanks() bool {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	return l.rank.chosen != nil && l.rank.of.accepted
}

// RecordRankAccepted records whether the pod has accepted the lease's rank. After a refusal, the pod chooses its ranks
// itself for five minutes.
func (l *Lease) RecordRankAccepted(now time.Time, isAccepted bool) {
	if l.rank.chosen == nil {
		return
	}
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	l.rank.of.accepted = isAccepted
	if !isAccepted {
		l.rank.of.refusedAt = now
	}
}
