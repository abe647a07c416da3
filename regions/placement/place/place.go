// Package place chooses the destination of each attempt: a local pod or a peer region. It does no I/O and has no clock, so the
// proxy and the simulator share it.
//
// A request that another region has sent here is spilled in. It is overflow if it may only take a free slot, and forwarded if it
// may wait in this region's queue. A request's targets are the regions to which it may spill over, and its last resort is a
// destination outside the fleet, such as a hosted provider. A pod is silent if it has requests and sends no output.
//
// stages.go has the order of the rules, which README.md lists. They are in these files:
//
//   - room.go: a long prompt that needs room in a cache.
//   - sooner.go: a request that another region would finish sooner.
//   - failover.go: a request whose model is failing or silent here.
//   - context.go: a prompt that needs a larger context.
//   - forward.go: a request that no local pod can serve, and one that another region has forwarded.
//   - resort.go: a request that goes to a hosted provider.
//
// sources.go lists what the rules need to know about the local pods and the other regions.
package place

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// SpillLease is a request's claim on a peer region.
type SpillLease interface {
	// Region and Endpoint identify the destination.
	Region() core.RegionID
	Endpoint() core.Endpoint
	// Uploaded records that the region has confirmed the receipt of the whole body, which shows the speed of its link.
	Uploaded(now time.Time)
	// Done releases the lease and is called exactly once. [core.EndNotStarted] means that the
	// region was full.
	Done(now time.Time, out core.Outcome)
}

// QueueLease is the lease of a request that may wait in the region's queue.
type QueueLease struct {
	SpillLease
	MayWait bool // otherwise the request is refused unless a slot is free
	IsFull  bool // no slot seems to be free
}

// Place is an attempt's destination: a local pod or a peer region. The zero value is no
// destination.
type Place struct {
	Pod    *pool.Lease // nil for a region
	Region SpillLease  // nil for a pod
}

// None reports whether p is the zero value.
func (p Place) None() bool { return p.Pod == nil && p.Region == nil }

// PodID returns the pod's ID, or "" for a region.
func (p Place) PodID() core.PodID {
	if p.Pod == nil {
		return ""
	}
	return p.Pod.Pod().ID
}

// String describes the destination for logs and errors.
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

// Address returns the scheme and host for requests of the given API.
func (p Place) Address(f core.Frontend) (scheme, host string) {
	if p.Pod != nil {
		return "http", p.Pod.Address(f)
	}
	to := p.Region.Endpoint()
	return to.Scheme, to.HostPort()
}

// Fingerprint identifies the model version and configuration on the pod. It is zero if unknown,
// and for a region.
func (p Place) Fingerprint() core.Fingerprint {
	if p.Pod == nil {
		return core.Fingerprint{}
	}
	return p.Pod.Fingerprint()
}

// Done releases the lease. Call it once.
func (p Place) Done(now time.Time, out core.Outcome) {
	if p.Pod != nil {
		p.Pod.Done(now, out)
		return
	}
	p.Region.Done(now, out)
}
