package proxy

import (
	"net/http"
	"slices"
)

// rejectedByGateway reports whether a peer's gateway, and not its pod, has rejected the request as invalid.
func rejectedByGateway(res *http.Response) bool {
	return res.StatusCode >= http.StatusBadRequest && res.StatusCode < http.StatusInternalServerError && res.Header.Get(ReasonHeader) != ""
}

// lacksRoute reports whether a peer's gateway, and not its pod, has found no route for the request.
func lacksRoute(res *http.Response) bool {
	return res.StatusCode == http.StatusNotFound && res.Header.Get(RegionHeader) == ""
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
