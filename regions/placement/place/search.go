package place

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// Places holds the sources of destinations that all requests share.
type Places struct {
	// Region is the local region.
	Region core.RegionID
	// Pool supplies local pods.
	Pool Pool
	// Spill supplies peer regions when Pool has no slot. Nil disables spillover.
	Spill Spiller
	// SpilledIn tracks the requests that other regions have spilled over to this one.
	SpilledIn *SpilledIn
	// Emptying is true while the region is being emptied, and makes requests prefer other regions. It may be nil.
	Emptying *atomic.Bool
}

// hasTarget reports whether a request has another region to go to, even a full one.
func (p *Places) hasTarget(now time.Time, req *core.Query) bool {
	return p.Spill != nil && p.Spill.HasTarget(now, *req)
}

const (
	// spillTries is how many regions are tried without a pause: the best one, and a second in case the
	// plan is stale. Each costs a round trip before the request queues locally again.
	spillTries = 2

	// spillRetryInterval is the interval between further spillover attempts. A full pool frees some slots in
	// about that time. A request that stopped trying would keep those behind it from spilling over.
	spillRetryInterval = time.Second

	// retryFailedAfter is the delay before pods that failed a request are tried again, if there are no
	// others. It covers a quick restart.
	retryFailedAfter = time.Second
)

// Search finds the destinations for one request. For each attempt, call [Search.Begin], pass
// [Search.Try] to package [admit], and read the result from [Search.Found]. It is not safe for
// concurrent use.
type Search struct {
	// Places supplies the destinations.
	Places *Places
	// Query holds the request to place, and the destinations that are left for it.
	Query *core.Query
	// ResumeWait is how long a resumed request waits while no pod is available that has the same model
	// fingerprint (version and configuration) as the lost pod.
	ResumeWait time.Duration
	// BusyWait, if not zero, is how long the request may wait in all while its pods are working.
	BusyWait time.Duration

	spills    int        // spillover attempts so far
	lastSpill time.Time  // time of the latest one
	again     core.PodID // pod that failed on a reused connection and may be healthy
	known     bool       // some region has the model
	// banned holds the pods on which the request has stalled, or which it must avoid for good, as when it is too long for them.
	// Forks share the slice, so it is never modified in place.
	banned []core.PodID

	compared []soonest.Estimate // by the latest comparison of regions
	text     soonest.Text       // the shared text in its prompt, such as a document; set by the first comparison of regions

	announced       time.Time // when the request first looked for room in a cache
	heldSince       time.Time // when the request first passed up a free slot to wait for the pod that has its prompt cached
	comparedRegions bool      // leaveOnArrival has run
	counted         bool      // countOnce has run
	leavesPeer      bool      // the destination that was banned last is another region

	deadline time.Time     // for all waiting; see Queued
	limit    time.Duration // the wait limit from which deadline was set
	extended time.Duration // how far Extend has moved it
	failover
	forwarding
	resortState

	// State of the current attempt.
	begun   time.Time
	found   Place
	reason  soonest.Reason // why found is another region
	refusal pool.Refusal   // why no destination was found
	// tried means that Try has run. none means that the latest Try found no pod at all, as opposed to
	// only busy ones.
	tried, none bool
}

// Begin begins the search for the next attempt.
func (s *Search) Begin(now time.Time) {
	s.returned(now)
	s.begun, s.found, s.refusal, s.tried, s.none = now, Place{}, pool.Claimed, false, false
	s.reason = ""
}

// takesAnyPod reports whether the request rules out none of its model's pods.
func (s *Search) takesAnyPod() bool {
	req := s.Query
	return len(req.Tried) == 0 && s.banned == nil && req.Pods == nil && req.Version == 0
}

// Futile reports whether no pod of this region could serve the request however long it
// waited.
func (s *Search) Futile() bool { return s.check() != pool.Claimed || s.isElsewhere() }

// SkipsQueue reports whether the request looks for a destination at once, although others are queued. If it finds none, it queues
// too.
func (s *Search) SkipsQueue() bool {
	state := s.Query.State
	isLaterStep := state.Kind == core.StateSequence && !state.Creates // queued starts may be waiting for this sequence to end
	return isLaterStep || s.Futile()
}

// check returns the reason why no local pod could ever serve the request, or [pool.Claimed] if one could. If it were inlined, its
// copies of the query would add a kilobyte to the deepest stack of a request.
//
//go:noinline
func (s *Search) check() pool.Refusal {
	return s.Places.Pool.Check(*s.Query)
}

// allServe reports whether every pod serves the request's API. If not, a request further back in
// the queue may find a pod even though this request found none.
func (s *Search) allServe() bool {
	return s.Places.Pool.AllServe(s.Query.Model, s.Query.Frontend)
}

// CanSpill reports whether another region may yet take the request.
func (s *Search) CanSpill(now time.Time) bool {
	return s.mayUsePeers() && s.Places.Spill.HasTarget(now, *s.Query)
}

// Exclude rules out a region that can never serve the request. Another region may be
// tried at once in its place.
func (s *Search) Exclude(region core.RegionID) {
	if !slices.Contains(s.Query.ExcludedRegions, region) {
		s.Query.ExcludedRegions = append(slices.Clip(s.Query.ExcludedRegions), region)
		s.spills--
	}
}

// claimTerms are the exceptions that apply to one claim on a pod.
type claimTerms struct {
	mayHold bool // the pool may tell the request to wait for a full pod that has its prompt cached
	isOwed  bool // see [core.Query.MayExceedLimit]
}

// claim tries to lease a local pod.
func (s *Search) claim(now time.Time, terms claimTerms) pool.Refusal {
	req := s.Query
	local := s.local()
	local.MayExceedLimit = terms.isOwed
	if isContinuation := req.Fingerprint != (core.Fingerprint{}); terms.mayHold && !isContinuation {
		local.HeldSince = cmp.Or(s.heldSince, now)
	}
	lease, refusal := s.Places.Pool.Claim(now, local)
	if refusal == pool.AllTried && s.again != "" {
		// The only remaining pod may just have closed an idle connection. Try it on a new one.
		req.Tried = slices.DeleteFunc(slices.Clone(req.Tried), func(id core.PodID) bool { return id == s.again })
		s.again = ""
		local = s.local()
		local.MayExceedLimit = terms.isOwed
		lease, refusal = s.Places.Pool.Claim(now, local)
	}
	if refusal == pool.AllTried && now.Sub(s.begun) >= retryFailedAfter {
		req.Tried = nil
	}
	if refusal == pool.Claimed {
		s.known, s.found = true, Place{Pod: lease}
	}
	return refusal
}

// maySpillNow reports whether the request may go to another region, and its next spillover attempt is due.
func (s *Search) maySpillNow(now time.Time) bool {
	if !s.mayUsePeers() {
		return false
	}
	return s.spills < spillTries || now.Sub(s.lastSpill) >= spillRetryInterval && !s.Expired(now)
}

// spill tries to lease a peer region. Unless must is set, it skips regions that are spilling over
// to this one. must means that no local pod can serve the request, as opposed to all being busy.
func (s *Search) spill(now time.Time, must bool, reason soonest.Reason) bool {
	return s.spillTo(now, must, must, reason)
}

// spillTo is like spill. It skips regions that are spilling over to this one unless back is set.
func (s *Search) spillTo(now time.Time, must, back bool, reason soonest.Reason) bool {
	req := *s.Query
	if !back {
		req.ExcludedRegions = s.avoided(now)
	}
	return s.leaseRegion(now, req, must, reason)
}

// leaseRegion tries to lease one of the regions that req allows.
func (s *Search) leaseRegion(now time.Time, req core.Query, must bool, reason soonest.Reason) bool {
	lease, ok := s.Places.Spill.Spill(now, req, must)
	if ok {
		s.leased(now, lease, reason)
	}
	return ok
}

func (s *Search) leased(now time.Time, lease SpillLease, reason soonest.Reason) {
	s.known, s.found, s.reason = true, Place{Region: lease}, reason
	s.spills, s.lastSpill = s.spills+1, now
	if reason == soonest.NoLocalPod || reason == soonest.LocalTrouble || reason == soonest.QueueOverflow {
		s.compared = s.compared[:0] // the times have not chosen this region
	}
}

// refuse ends the search without a destination. A model that another region has is reported as
// unavailable rather than unknown.
func (s *Search) refuse(why pool.Refusal) admit.TryResult {
	if why == pool.UnknownModel && s.isKnownElsewhere() {
		why = pool.NoPod
	}
	s.refusal = why
	return admit.Done
}

// Found returns the destination, or the reason for having none, which defaults to [pool.NoPod].
func (s *Search) Found() (Place, pool.Refusal) {
	if s.found.None() && s.refusal == pool.Claimed {
		return s.found, pool.NoPod
	}
	return s.found, s.refusal
}

// Reason returns a word for why the destination is another region, such as "shorter-wait". It is empty for a local pod.
func (s *Search) Reason() string { return string(s.reason) }

// Podless reports whether the last Try found no pod at all, rather than busy ones. Before any
// Try, it checks the pool.
func (s *Search) Podless() bool {
	if !s.tried {
		return !s.hasLocalPods()
	}
	return s.none
}

// hasLocalPods reports whether a pod in rotation here could serve the request.
func (s *Search) hasLocalPods() bool {
	return s.Places.Pool.HasPodInRotation(s.Query.Model) && !s.Futile()
}

// Known reports whether the search has shown that some region has the model.
func (s *Search) Known() bool { return s.known }

// Avoid excludes a pod from the next choice. kept means that it failed on a reused connection,
// in which case it is tried again if no other pod remains.
func (s *Search) Avoid(failed core.PodID, kept bool) {
	s.Query.Tried = append(slices.Clip(s.Query.Tried), failed)
	if kept {
		s.again = failed
	}
}

// Another claims a pod that has not failed the request, without waiting. If there is none, the
// failed pod is not excluded.
func (s *Search) Another(now time.Time, failed core.PodID) (Place, bool) {
	tried := s.Query.Tried
	s.Avoid(failed, false)
	s.Begin(now)
	if s.claim(now, claimTerms{}) != pool.Claimed {
		s.Query.Tried = tried
		return Place{}, false
	}
	return s.found, true
}

// Renew resets the search, for the next request on a stream.
func (s *Search) Renew() {
	s.Probed()
	s.comparedRegions = false
	s.announced = time.Time{}
	s.heldSince = time.Time{}
	s.leaves, s.banned = false, nil
	s.Query.Tried, s.Query.Fingerprint = nil, core.Fingerprint{}
}

// Probed records the success of the short request that is sent ahead of a stream's continuation. The continuation then gets the
// full wait limit and all its spillover attempts, but still avoids the same destinations.
func (s *Search) Probed() {
	s.spills, s.again, s.deadline = 0, "", time.Time{}
	s.failover = failover{leaves: s.leaves}
	s.comparedRegions = s.found.Pod != nil // a local pod has just read the prompt
}
