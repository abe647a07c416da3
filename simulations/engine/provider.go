package engine

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
)

// A provider's speed does not depend on its load.
const providerFirstToken, providerToken = 500 * time.Millisecond, 20 * time.Millisecond

// provider is a hosted provider. It has every model, and never fails.
type provider struct {
	spec    *simulations.Provider
	running int
}

func newProviders(d *simulations.Drill) (all []*provider) {
	for i := range d.World.Providers {
		all = append(all, &provider{spec: &d.World.Providers[i]})
	}
	return all
}

// resort is one request's [core.LastResort].
type resort struct {
	providers []*provider
	residency core.Residency
	claimed   *provider
}

func (r *resort) choose() int {
	return slices.IndexFunc(r.providers, func(p *provider) bool {
		return r.residency.Allows("", p.spec.Geographies) && (p.spec.Concurrency == 0 || p.running < p.spec.Concurrency)
	})
}

// Ready implements [core.LastResort].
func (r *resort) Ready(time.Time) bool { return r.choose() >= 0 }

// Claim implements [core.LastResort].
func (r *resort) Claim(time.Time) bool {
	if i := r.choose(); r.claimed == nil && i >= 0 {
		r.claimed = r.providers[i]
		r.claimed.running++
	}
	return r.claimed != nil
}

// offerProviders lets a request use the providers, unless it is another region's to place.
func (s *exchange) offerProviders() {
	s.req.LastResort = nil
	if all := s.agent.w.providers; len(all) > 0 && s.req.From == "" {
		s.resort = resort{providers: all, residency: s.req.Residency}
		s.req.LastResort = &s.resort
	}
}

// sendToProvider sends a request that the fleet has refused to a provider, and reports whether one has room.
func (s *exchange) sendToProvider() bool {
	if !s.resort.Claim(s.now()) {
		return false
	}
	s.search.End(s.now())
	s.caller.notify(requestEvent{provider: s.resort.claimed.spec})
	whole := providerFirstToken + time.Duration(s.work.answer)*providerToken
	first := whole
	if s.work.streams {
		first = providerFirstToken
	}
	s.after(first, func() {
		s.startResponse()
		s.after(whole-first, func() { s.end(served) })
	})
	return true
}

// leaveProvider releases the request's room at a provider, if it has any.
func (s *exchange) leaveProvider() {
	if s.resort.claimed == nil {
		return
	}
	s.resort.claimed.running--
	s.resort.claimed = nil
	s.agent.w.clock.After(0, func() { s.agent.region.wakeQueues(s.req.Model) })
}

// noteProvider reports that the request's prompt has reached a provider.
func (q *request) noteProvider(p *simulations.Provider) {
	q.server = -1
	if notify := q.w.observer.Hosted; notify != nil {
		notify(q.id, q.load.spec, p)
	}
}
