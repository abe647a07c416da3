package proxy

import (
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// declined reports whether a request from another region was returned there for want of a slot or a port. Its client
// has seen no error, and that region counts its result.
func (x *exchange) declined() bool {
	lacksPod := x.failure.reason == pool.NoPod.String() || x.failure.reason == pool.NoPort.String()
	isHandedBack := x.isSpilledIn() && x.failure.notStarted && lacksPod
	isReturned := isHandedBack || x.forwardedWait.over
	return isReturned && x.end == core.EndNotStarted
}
