// Package place chooses where an attempt at a request goes: to a pod of this region, or to
// another region. It decides for who sends requests: what it asks is a pool and whoever
// gives out other regions, and what time it is, it is told.
package place

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// Pool gives out pods. A [pool.Pool] is one.
type Pool interface {
	Claim(now time.Time, req regions.Request) (*pool.Lease, pool.Refusal)
	// Takes reports that some pod takes requests for the model, busy or not.
	Takes(model regions.ModelName) bool
}

// portChecker is a Pool whose pods may differ in their ports.
type portChecker interface {
	Check(req regions.Request) pool.Refusal
	AllServe(model regions.ModelName, f regions.Frontend) bool
}

var _ portChecker = (*pool.Pool)(nil)

// targetChecker is a Spiller that can tell full regions from no regions.
type targetChecker interface {
	HasTarget(now time.Time, req regions.Request) bool
}

// Spiller gives out other regions for requests that no pod here can take.
type Spiller interface {
	// Spill chooses a region for the request, or reports that there is none. With must
	// there is no pod here at all, so that a region that has enough from here already
	// is better than none. It is called again for one request when a region that it
	// gave was lost or had no room; by then it has heard so from that region's Done.
	Spill(now time.Time, req regions.Request, must bool) (SpillLease, bool)
	// Knows reports that some region has the model, whether or not one can take a
	// request now: then the model is unavailable, not unknown.
	Knows(model regions.ModelName) bool
}

// SpillLease is a place in another region that a request holds.
type SpillLease interface {
	// Region and Endpoint say where.
	Region() regions.ID
	Endpoint() regions.Endpoint
	// Done ends the lease; it is called exactly once. An end of
	// [regions.EndNotStarted] says that the region had no room.
	Done(now time.Time, out regions.Outcome)
}

// Place is where an attempt goes: a pod of this region or another region. The zero value
// is none.
type Place struct {
	Pod    *pool.Lease // nil for a region
	Region SpillLease  // nil for a pod
}

// None reports that it is none.
func (p Place) None() bool { return p.Pod == nil && p.Region == nil }

// PodID is the pod's, empty for a region.
func (p Place) PodID() regions.PodID {
	if p.Pod == nil {
		return ""
	}
	return p.Pod.Pod().ID
}

// String is the place's name in logs and errors.
func (p Place) String() string {
	switch {
	case p.Pod != nil:
		return "pod " + string(p.PodID())
	case p.Region != nil:
		return "region " + string(p.Region.Region())
	default:
		return "nowhere"
	}
}

// Address is where requests by a frontend are sent to.
func (p Place) Address(f regions.Frontend) (scheme, host string) {
	if p.Pod != nil {
		pod := p.Pod.Pod()
		return "http", pod.At(f).String()
	}
	to := p.Region.Endpoint()
	return to.Scheme, to.HostPort()
}

// Fingerprint tells which load of the model is there, the zero value where that is not
// known, as of a region.
func (p Place) Fingerprint() regions.Fingerprint {
	if p.Pod == nil {
		return regions.Fingerprint{}
	}
	return p.Pod.Fingerprint()
}

// Done gives the place back, once.
func (p Place) Done(now time.Time, out regions.Outcome) {
	if p.Pod != nil {
		p.Pod.Done(now, out)
		return
	}
	p.Region.Done(now, out)
}
