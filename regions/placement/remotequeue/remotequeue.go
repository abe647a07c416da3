// Package remotequeue connects the parts that forward a request which no local pod can serve to another region's queue.
// Package spill chooses the region and package place decides how long the request stays, for agents and drills alike.
package remotequeue

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions"
)

// MinStay is the least that a forwarded request waits for busy pods before it is handed back. Directors need that long
// to see the load that was sent with it.
const MinStay = 2 * time.Second

// Forwarder chooses among the regions that can serve a request.
type Forwarder interface {
	// Forward leases a region for a request that no local pod can serve, or returns false.
	Forward(now time.Time, req regions.Request) (*Lease, bool)
	// Expects reports whether Forward will have a region for it later.
	Expects(now time.Time, req regions.Request) bool
	// HasRoom reports whether another region has a free slot for a request.
	HasRoom(now time.Time, req regions.Request) bool
}

// Comparer supplies package soonest with the other regions.
type Comparer interface {
	// Targets appends the regions that a request may go to. areCurrent means that a director has just named them.
	Targets(now time.Time, req *regions.Request, into []soonest.Region) (targets []soonest.Region, areCurrent bool)
	// Join leases a place in the queue of one of them.
	Join(now time.Time, req regions.Request, region regions.ID) (*Lease, bool)
	// CountRequest records a request of the region's own clients. It is not portable unless one of its targets has a working link.
	CountRequest(now time.Time, req *regions.Request, sample soonest.Sample)
	// DescribeTraffic adds what those requests show to the statuses of all the agent's models.
	DescribeTraffic(now time.Time, models []regions.ModelStatus)
}

// Peers has the methods of a spill.Spiller that only Rhumb's own packages call.
type Peers interface {
	Forwarder
	Comparer
}

// SpillLease is place.SpillLease.
type SpillLease interface {
	Region() regions.ID
	Endpoint() regions.Endpoint
	Done(now time.Time, out regions.Outcome)
}

// Lease is the region of a forwarded request.
type Lease struct {
	SpillLease
	MayWait bool // otherwise the request is refused unless a slot is free
	IsFull  bool // no slot seems to be free
}

// HasState reports whether a request must reach the region that served an earlier one, or will serve a later one.
func HasState(req *regions.Request) bool {
	return req.State.ID != "" && req.State.Kind != regions.StateRequest
}

// IsDuplex reports whether a request is a gRPC stream, which may be impossible to send again.
func IsDuplex(req *regions.Request) bool { return req.Streams && req.Frontend == regions.GRPC }
