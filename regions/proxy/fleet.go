package proxy

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/resumeoffer"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

// Fleet supplies the regions for one request of a proxy that runs beside a client; see [Proxy.Relay].
type Fleet interface {
	// Route returns how the request's model recovers from a loss.
	Route() Route
	// Regions returns the regions that may serve the request, best first.
	Regions() []core.RegionID
	// Lease claims the best region that req allows. If wait is set, it may wait for one to become reachable. The text
	// of its error is for the client.
	Lease(ctx context.Context, req core.Query, wait bool) (place.SpillLease, error)
	// Lost checks a region, and reports whether it is down.
	Lost(ctx context.Context, region core.RegionID) bool
	// HostedTransport returns nil unless the fleet is a hosted provider. That sends requests itself, and is asked for token
	// counts as OpenAI is.
	HostedTransport() http.RoundTripper
}

// provider returns the transport of the hosted provider that serves the request, or nil.
func (x *exchange) provider() http.RoundTripper {
	if x.fleet == nil {
		return nil
	}
	return x.fleet.HostedTransport()
}

// regionError marks the interruption of a response from a Fleet's region, as opposed to one from a pod.
type regionError struct{ error }

// Unwrap returns the cause.
func (e regionError) Unwrap() error { return e.error }

// errOtherWeights is the error for a continuation whose region has not confirmed its weights.
var errOtherWeights = errors.New("the region does not confirm that it has the same weights")

// chooseRegion claims a region of the exchange's Fleet.
func (x *exchange) chooseRegion(wait bool) (place.Place, error) {
	req := x.req
	if len(req.Pods) > 0 { // regions hold state in the place of pods
		req.AllowedRegions = []core.RegionID{core.RegionID(req.Pods[0])}
	}
	lease, err := x.fleet.Lease(x.ctx, req, wait)
	switch {
	case err == nil:
		return place.Place{Region: lease}, nil
	case x.cause() != nil:
		return place.Place{}, x.cause()
	default:
		return place.Place{}, errorResponse{status: http.StatusServiceUnavailable, reason: "no-region", text: err.Error(), retry: retryAfter()}
	}
}

// checkWeights returns an error if a region has begun a continuation with weights that may differ.
func (a *remoteAttempt) checkWeights(res *http.Response) error {
	if same := a.x.req.Fingerprint; same == (core.Fingerprint{}) || a.fingerprint() == same || !a.x.stream.accepts(res) {
		return nil
	}
	return errors.Join(errUnfit, errOtherWeights)
}

// pinRegion restricts a stateful request to the region that holds its state. If that is not known, the regions are
// asked in turn.
func (x *exchange) pinRegion(owner core.PodID) {
	switch state := x.req.State; {
	case state.Kind == core.StateSequence && state.Creates:
		return
	case owner != "":
		x.candidates = []core.PodID{owner}
	default:
		for _, id := range x.fleet.Regions() {
			x.candidates = append(x.candidates, core.PodID(id))
		}
		x.candidates = x.candidates[:min(len(x.candidates), x.limits.Misses)]
	}
	if len(x.candidates) > 0 {
		x.pinNext()
	}
}

// holder returns the name under which a destination is remembered to hold state, or "" if it is not remembered.
func (x *exchange) holder(at place.Place) core.PodID {
	if x.fleet != nil {
		return core.PodID(at.Region.Region())
	}
	return at.PodID()
}

// clientHeader returns the headers of a request that is relayed for a client.
func (x *exchange) clientHeader() http.Header {
	h := x.outboundHeader(func(string) bool { return false }) // the region decides on engine controls
	h.Del("X-Forwarded-Proto")
	h.Del("X-Forwarded-Host")
	for name, values := range x.in.Header {
		if strings.HasPrefix(name, "Rhumb-") && name != SpillHeader && name != resumeoffer.Header {
			h[name] = values
		}
	}
	// Residency includes the client's own restriction, and that of the name by which the route was found.
	if geographies := x.req.Residency.Geographies(); geographies != "" {
		h.Set(core.GeographyHeader, string(geographies))
	}
	h.Set(core.OnlyHeader, cmp.Or(x.req.Residency.Only(), core.AnyRegion))
	return h
}
