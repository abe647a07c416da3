package retry

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// Policy holds one request's retry state. It is not safe for concurrent use.
type Policy struct {
	// Search finds the request's destinations, and Tries counts its attempts against the limits and budgets.
	Search *place.Search
	Tries  Tries
	// Futility is shared by all requests of the proxy.
	Futility *Futility
	// Charged, if set, is called for each retry that the limits and budgets allow, and for each refund.
	Charged func(cause Cause, refund bool)

	kills        kills
	refusedBy    []core.PodID // pods that had no room for the request
	suspect      *pool.Lease  // pod that returned an error; either the pod or the request is at fault
	errors       int          // errors that were retried
	retriedAfter Cause        // the cause of the first of those errors
	doubting     bool         // a retry is charged to the budget for errors that the request may have caused
	crowded      bool         // a region's queue has turned the request away
	copyFailed   bool         // a copy of the request has failed on a pod, which counts as its replay
	leftStalled  bool
}

// charge reports whether the limits and budgets allow a retry, and charges them.
func (p *Policy) charge(now time.Time, cause Cause) bool {
	allowed := p.Tries.Charge(now, cause)
	if allowed && p.Charged != nil {
		p.Charged(cause, false)
	}
	return allowed
}

// Avoid excludes an attempt's destination from the next choice. It reports false if that is a region, and is kept
// because nothing else could serve the request.
func (p *Policy) Avoid(now time.Time, r Result, f Facts) (other bool) {
	if r.Cause == Stalled {
		p.Ban(now, r, true)
	}
	spilledInErred := p.isSpilledIn() && r.Cause.failure() && r.Cause != Lost
	silentPeer := r.At == Peer && r.Cause == Unreached // each try would cost another timeout
	switch {
	case r.At.Local() && (r.Cause == Aborted || spilledInErred):
		// The request itself may have caused the failure. If it cannot spill over, allow an immediate retry on the same
		// pod, so that the client gets the request's own error instead of a queue timeout or a capacity error.
		p.Search.Avoid(r.Dest.PodID(), f.Fate != Dead && !p.Search.CanSpill(now))
	case r.At.Local():
		p.Search.Avoid(r.Dest.PodID(), r.Reused)
	case r.Cause == Unfit:
		p.Search.Exclude(r.Dest.Region.Region())
	case r.Cause == NoRoom && r.At == Peer, r.Stage == Unsent && !silentPeer: // the lease's release pauses the region
	case r.At == Region && r.Cause == Lost: // it is marked as down, or has another gateway
	case r.At == Peer && p.isLastPeer(now, r), r.At != Peer && f.LastRegion:
		return false
	default:
		p.Search.Exclude(r.Dest.Region.Region())
	}
	return true
}

// isLastPeer reports whether neither a pod nor another peer could take the request.
func (p *Policy) isLastPeer(now time.Time, r Result) bool {
	req := *p.Search.Query
	req.ExcludedRegions = append(slices.Clip(req.ExcludedRegions), r.Dest.Region.Region())
	rest := p.Search.Fork(&req)
	return !rest.CanSpill(now) && rest.Podless()
}

// Ban keeps the request from ever returning to a destination at which it has stalled. answersProbes means that the pod still
// passes its probes. The other pods' probes then prove nothing either, so the request prefers another region unless they are
// serving requests.
func (p *Policy) Ban(now time.Time, r Result, answersProbes bool) {
	p.Search.Ban(r.Dest)
	p.leftStalled = true
	switch {
	case r.At == Router: // the other frontends have the same worker
		p.Search.Leave(r.Stage == Shown)
	case r.At == Pod && answersProbes:
		p.Search.Stalled(now, r.Stage == Shown)
	}
}

// LeftStalled reports whether the request has left a destination as stalled.
func (p *Policy) LeftStalled() bool { return p.leftStalled }

// suspectPod marks a pod after an error that either it or the request may have caused. The error counts against the pod
// only if another pod then serves the request.
func (p *Policy) suspectPod(r Result) {
	unclear := r.Cause == Aborted || r.Cause == Told || r.Cause == Erred
	if p.suspect == nil && r.At.Local() && unclear {
		p.suspect = r.Dest.Pod
		p.suspect.MarkSuspect()
	}
}

// Served records that a destination has begun a valid response. An earlier error then counts against the suspect pod
// and its region, and not against the budget.
func (p *Policy) Served(now time.Time, at place.Place) {
	p.Search.Served(now, at)
	if p.suspect != nil && at.Pod != nil { // another region proves less: its limits, such as context length, may differ
		p.suspect.RecordFailure(now)
	}
	if p.doubting {
		p.Tries.Refund(now)
		if p.Charged != nil {
			p.Charged(Erred, true)
		}
	}
	p.doubting, p.copyFailed, p.retriedAfter = false, false, Final
	p.ClearSuspicion()
}

// ClearSuspicion clears any suspicion without blaming the pod. Call it when the request is over.
func (p *Policy) ClearSuspicion() {
	if p.suspect != nil {
		p.suspect.ClearSuspicion()
		p.suspect = nil
	}
}

// Renew resets the policy and its search, for the next request on a stream.
func (p *Policy) Renew() {
	p.ClearSuspicion()
	p.Tries.Renew()
	p.Search.Renew()
	*p = Policy{Search: p.Search, Tries: p.Tries, Futility: p.Futility, Charged: p.Charged}
}

// Fork returns the policy for a copy of the request, which has the given search. A copy is retried only if it did not start.
func (p *Policy) Fork(search *place.Search) Policy {
	return Policy{
		Search:   search,
		Tries:    Tries{Budgets: p.Tries.Budgets, Model: p.Tries.Model, Misses: p.Tries.Misses},
		Futility: p.Futility,
		kills:    kills{elsewhere: p.Kills()},
	}
}

// Join merges the failures of a copy into the request's policy. won means that the copy replaces the original attempt.
func (p *Policy) Join(fork *Policy, won bool) {
	p.kills.failures = append(p.kills.failures, fork.kills.failures...)
	failed := p.copyFailed || len(fork.kills.failures) > 0
	p.copyFailed = !won && failed
}

// isSpilledIn reports whether another region has sent the request here, as overflow or by forwarding.
func (p *Policy) isSpilledIn() bool { return p.Search.Query.From != "" }
