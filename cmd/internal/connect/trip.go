package connect

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// trip supplies the regions for one request. It implements [proxy.Fleet].
type trip struct {
	proxy      *Proxy
	model      core.ModelName
	credential http.Header
	hasBody    bool
	route      *route // may be nil if routeErr is set
	routeErr   error  // of the route or the terms
	terms      terms
	termsKey   termsKey       // zero until the first lookup
	bound      core.Residency // of the request and the route
	hurried    bool           // do not wait for a region to return
	asksTerms  bool           // the request is the lookup of terms
}

// residency returns the restriction of the request, the route and the key.
func (t *trip) residency() core.Residency { return t.bound.And(t.terms.residency) }

// Route implements proxy.Fleet.
func (t *trip) Route() proxy.Route { return t.terms.route }

// Regions implements proxy.Fleet.
func (t *trip) Regions() []core.RegionID {
	if t.route == nil {
		return nil
	}
	return moveToEnd(t.candidates(t.terms.only), t.isDown)
}

// candidates returns the regions of [trip.ranked] that the request's residency allows.
func (t *trip) candidates(only []core.RegionID) []core.RegionID {
	if t.asksTerms {
		// A region without geographies may not know a key that is bound to some.
		return moveToEnd(t.ranked(only), func(id core.RegionID) bool { return !t.proxy.known.get(id).hasGeographies() })
	}
	if t.residency() == "" {
		return t.ranked(only)
	}
	return slices.DeleteFunc(slices.Clone(t.ranked(only)), func(id core.RegionID) bool { return !t.proxy.known.get(id).within(t.residency()) })
}

// moveToEnd returns a copy of ranked in which the regions that match come last.
func moveToEnd(ranked []core.RegionID, matches func(core.RegionID) bool) []core.RegionID {
	var first, last []core.RegionID
	for _, id := range ranked {
		if matches(id) {
			last = append(last, id)
		} else {
			first = append(first, id)
		}
	}
	return append(first, last...)
}

func (r *region) hasGeographies() bool {
	labels := r.geographies.Load()
	return labels != nil && len(*labels) > 0
}

// ranked returns the regions of the route, or those among only if that is not empty. These come last if they have
// left the route, because they may still serve.
func (t *trip) ranked(only []core.RegionID) []core.RegionID {
	if len(only) == 0 {
		return t.route.ranked
	}
	ranked := slices.DeleteFunc(slices.Clone(t.route.ranked), func(id core.RegionID) bool { return !slices.Contains(only, id) })
	for _, id := range only {
		if !slices.Contains(ranked, id) && t.proxy.known.get(id) != nil {
			ranked = append(ranked, id)
		}
	}
	return ranked
}

func (t *trip) isDown(id core.RegionID) bool { return t.proxy.known.get(id).isDown() }

// pollEvery is how often a waiting request looks for a region that has returned.
const pollEvery = 50 * time.Millisecond

// Lease implements proxy.Fleet.
func (t *trip) Lease(ctx context.Context, req core.Query, wait bool) (place.SpillLease, error) {
	if t.routeErr == nil && t.needsTerms() { // the key's restrictions may have changed while a stream ran
		current, err := t.currentTerms(ctx)
		if err != nil {
			return nil, err
		}
		t.terms.only = current.only
		t.terms.residency = current.residency
	}
	// Only may name the region that holds the request's state.
	if len(req.AllowedRegions) == 0 || !t.terms.allows(req.AllowedRegions[0]) {
		req.AllowedRegions = t.terms.only
	}
	deadline := time.Now().Add(t.proxy.opts.RegionTimeout)
	for t.routeErr == nil {
		// A stream may have run for long, so use the latest route.
		if r, _, err := t.proxy.routeFor(ctx, t.model, 0); err == nil {
			t.route = r
		}
		candidates := t.candidates(req.AllowedRegions)
		id, mayReturn := place.ChooseRegion(candidates, t.isDown, &req)
		if id != "" {
			return t.proxy.known.get(id).lease(), nil
		}
		if !wait || t.hurried || !mayReturn {
			return nil, t.explain(candidates, req.AllowedRegions)
		}
		if time.Now().After(deadline) {
			t.hurried = true
			return t.proxy.known.get(candidates[0]).lease(), nil // in case only its health check fails
		}
		if !wakeup.Sleep(ctx, pollEvery) {
			return nil, ctx.Err()
		}
	}
	return nil, t.routeErr
}

// explain returns the error for a request that none of candidates can take.
func (t *trip) explain(candidates, only []core.RegionID) error {
	if len(candidates) == 0 && t.residency() != "" {
		return fmt.Errorf("the route for model %q has no allowed region in %s", t.model, t.residency().Describe())
	}
	if len(candidates) == 0 {
		return fmt.Errorf("this API key is served in %v only, and the route for model %q has %v", only, t.model, t.route.ranked)
	}
	const listed = 3
	var reasons []string
	for _, id := range candidates[:min(len(candidates), listed)] {
		reason := "refused the request"
		if err := t.proxy.known.get(id).failure(); err != nil {
			reason = err.Error()
		}
		reasons = append(reasons, fmt.Sprintf("%s: %s", id, reason))
	}
	return fmt.Errorf("no region can take the request (%s)", strings.Join(reasons, "; "))
}

// Lost implements proxy.Fleet.
func (t *trip) Lost(ctx context.Context, id core.RegionID) bool {
	return t.proxy.known.get(id).lost(ctx)
}

// HostedTransport implements proxy.Fleet.
func (*trip) HostedTransport() http.RoundTripper { return nil }
