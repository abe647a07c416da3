package proxy

import (
	"net/http"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// declined reports whether a request from another region was returned there for want of a slot or a port. Its client
// has seen no error, and that region counts its result.
func (x *exchange) declined() bool {
	lacksPod := x.failure.reason == pool.NoPod.String() || x.failure.reason == pool.NoPort.String()
	isHandedBack := x.req.From != "" && x.failure.notStarted && lacksPod
	isReturned := isHandedBack || x.turn.over
	return isReturned && x.end == regions.EndNotStarted
}

// lastPeerLacksPort reports whether the attempt's region does not serve the request's API, and nothing else could.
func (a *attempt) lastPeerLacksPort() bool {
	x := a.x
	if x.fleet != nil || a.status != http.StatusNotImplemented || x.req.LastResort != nil {
		return false
	}
	req := x.req
	req.Not = append(slices.Clip(req.Not), a.dest.Region.Region())
	rest := x.search.Fork(&req)
	return !rest.CanSpill(x.proxy.opts.Now()) && !x.proxy.opts.Pool.Takes(req.Model)
}
