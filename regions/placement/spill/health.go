package spill

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/evict"
)

// RelayedFor is how long a status that was relayed through gossip counts as evidence that its
// region is alive. It is a little over two rounds of gossip's full state exchange (push/pull),
// which runs every 20 s.
const RelayedFor = 45 * time.Second

// MayBeUp reports whether a region, which may be nil, has an address and a recent status.
func MayBeUp(peer *core.Region, now time.Time) bool {
	return peer != nil && len(peer.Endpoints) > 0 && now.Sub(peer.Heard) < RelayedFor
}

// Replaced reports whether the plan moves all of this region's clients for the request's model, and another region that
// the request may use can serve them. A plan that was made before this region's trouble began does not move them,
// so regions that fail together do not count on each other.
func (s *Spiller) Replaced(now time.Time, req core.Query) bool {
	row, _ := s.Row(now, nameOf(&req.Request))
	for range s.scopeOf(&req).targets(&row) {
		return row.Leave == core.Whole
	}
	return false
}

// HasWorkingTarget reports whether the request's model has a target that is not known to be silent or failing.
func (s *Spiller) HasWorkingTarget(now time.Time, req core.Query) bool {
	row, _ := s.Row(now, nameOf(&req.Request))
	same := s.sameAs(req)
	for _, t := range s.scopeOf(&req).targets(&row) {
		if same(t.Region) && s.HealthOf(t.Region, nameOf(&req.Request)) == evict.Working {
			return true
		}
	}
	return false
}

// HealthOf returns what another region reports about its pods for a model.
func (s *Spiller) HealthOf(region core.RegionID, model core.ModelName) evict.Health {
	if m := s.entryIn(region, model); m != nil {
		model = cmp.Or(m.Follows, model)
	}
	return evict.PeerHealth(s.opts.Snapshot(), region, model)
}

// Offered reports whether a director has named a target for the request, or confirmed it, after the given time.
func (s *Spiller) Offered(now, after time.Time, req core.Query) bool {
	s.mu.Lock()
	row, directed := s.directedLocked(now, nameOf(&req.Request))
	confirmed := s.heard.After(after)
	s.mu.Unlock()
	for range s.scopeOf(&req).targets(&row) {
		return directed && confirmed
	}
	return false
}

// Alone reports whether the agent hears from no director and no other region.
func (s *Spiller) Alone(now time.Time) bool {
	return s.stale(now) && !slices.ContainsFunc(s.opts.Snapshot().Regions(), func(r core.Region) bool {
		return r.ID != s.opts.Region && now.Sub(r.Heard) < RelayedFor
	})
}
