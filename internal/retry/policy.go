package retry

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/budget"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
)

// Policy holds what one request has been through. It is not safe for concurrent use.
type Policy struct {
	// Search finds the request's destinations, and Tries counts its attempts against the limits and budgets.
	Search *place.Search
	Tries  budget.Tries

	refusedBy   []regions.PodID // pods that had no room for the request
	suspect     *pool.Lease     // pod that returned an error; either the pod or the request is at fault
	erred       bool            // an error response was retried
	doubting    bool            // a retry is charged to the budget for errors that the request may have caused
	leftStalled bool
}

// again reports whether the limits and budgets allow a retry, and charges them.
func (p *Policy) again(now time.Time, failure budget.Attempt) bool {
	return p.Tries.Again(now, failure)
}

func (p *Policy) charge(now time.Time, how budget.How, f Facts) bool {
	return p.again(now, budget.Attempt{How: how, Resendable: f.Rerun >= IfUnsent, Repeatable: f.Rerun == Always})
}

// Avoid excludes an attempt's destination from the next choice.
func (p *Policy) Avoid(now time.Time, r Result) {
	if r.Cause == Stalled {
		p.Shun(now, r, true)
	}
	guestErred := p.Search.Request.From != "" && (r.Cause == Told || r.Cause == Erred || r.Cause == Ailing)
	brokeOff := r.At == Peer && r.Stage == Shown
	switch {
	case r.At.Local() && (r.Cause == Aborted || guestErred):
		// The request itself may have caused the failure. If it cannot spill over, allow an immediate retry on the same
		// pod, so that the client gets the request's own error instead of a queue timeout or a capacity error.
		p.Search.Avoid(r.Dest.PodID(), !p.Search.CanSpill(now))
	case r.At.Local():
		p.Search.Avoid(r.Dest.PodID(), r.Reused)
	case r.Cause == Unfit, brokeOff: // a region's other failures are recorded when its lease is released
		p.Search.Exclude(r.Dest.Region.Region())
	}
}

// Shun keeps the request from ever returning to a destination that it leaves as stalled. answersProbes means that the
// pod has stalled unnoticed by its probes, which then do not vouch for the other pods either.
func (p *Policy) Shun(now time.Time, r Result, answersProbes bool) {
	p.Search.Shun(r.Dest)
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

// Suspect returns the pod whose error is not yet explained, or nil.
func (p *Policy) Suspect() *pool.Lease { return p.suspect }

// suspectPod marks a pod after an error that either it or the request may have caused. The error counts against the pod
// only if another pod then serves the request.
func (p *Policy) suspectPod(r Result) {
	unclear := r.Cause == Aborted || r.Cause == Told || r.Cause == Erred
	if p.suspect == nil && r.At.Local() && unclear {
		p.suspect = r.Dest.Pod
		p.suspect.Doubt()
	}
}

// Served records that a destination has begun a valid response. An earlier error then counts against the suspect pod
// and its region, and not against the budget.
func (p *Policy) Served(now time.Time, at place.Place) {
	p.Search.Served(now, at)
	if p.suspect != nil && at.Pod != nil { // another region proves less: its limits, such as context length, may differ
		p.suspect.Blame(now)
	}
	if p.suspect != nil || p.doubting {
		p.doubting = false
		p.Tries.Right(now)
	}
	p.Acquit()
}

// Acquit clears any suspicion without blaming the pod. Call it when the request is over.
func (p *Policy) Acquit() {
	if p.suspect != nil {
		p.suspect.Trust()
		p.suspect = nil
	}
}

// Renew resets the policy and its search, for the next request on a stream.
func (p *Policy) Renew() {
	p.Acquit()
	p.Tries.Renew()
	p.Search.Renew()
	*p = Policy{Search: p.Search, Tries: p.Tries}
}
