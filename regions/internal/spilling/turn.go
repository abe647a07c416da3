package spilling

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// MinStay is the least that a forwarded request waits for busy pods before it is handed back. Directors need that long
// to see the load that was sent with it.
const MinStay = 2 * time.Second

// Turn is a lease on a region that may queue the request.
type Turn interface {
	Turn() (mayWait, isFull bool)
}

// HasState reports whether a request must reach the region that served an earlier one, or will serve a later one.
func HasState(req *regions.Request) bool {
	return req.State.ID != "" && req.State.Kind != regions.StateRequest
}

// IsDuplex reports whether a request is a gRPC stream, which may be impossible to send again.
func IsDuplex(req *regions.Request) bool { return req.Streams && req.Frontend == regions.GRPC }

// Forwarder is a spiller whose regions queue the requests that no local pod can serve.
type Forwarder[Lease any] interface {
	// Forward chooses a region for such a request, or returns false.
	Forward(now time.Time, req regions.Request) (Lease, bool)
	// Expects reports whether Forward will have a region for it later.
	Expects(now time.Time, req regions.Request) bool
	// HasRoom reports whether another region has a free slot for a request.
	HasRoom(now time.Time, req regions.Request) bool
}
