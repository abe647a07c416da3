package spill

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/routing/soonest"
	"github.com/rhumb-lb/rhumb/regions/caches/conversations"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

// unknownRTT is assumed for a region whose round trip has not been measured. It is about the longest
// between two regions.
const unknownRTT = 300 * time.Millisecond

// retentionLocked returns the estimate of how long a region keeps the prompts of the request's model or
// adapter, creating it if needed.
func (s *Spiller) retentionLocked(region core.RegionID, req *core.Request) *prefix.Retention {
	key := target{region, nameOf(req)}
	if s.retention[key] == nil {
		s.retention[key] = new(prefix.Retention)
	}
	return s.retention[key]
}

// recordPromptLocked records that the lease's region is sent the request's prompt.
func (l *Lease) recordPromptLocked(now time.Time, req *core.Request) {
	if len(req.Prefix) == 0 {
		return
	}
	s, region := l.spiller, l.target.Region
	l.forecast = prefix.Forecast{Match: s.opts.Prefixes.Find(now, holder(region), req), PromptBytes: req.PromptBytes, By: sender.Of(req)}
	l.retention = s.retentionLocked(region, req)
	s.opts.Prefixes.Add(now, holder(region), req)
}

// SentBefore returns the longest prefix of the request's prompt that was sent to any of the targets before.
func (s *Spiller) SentBefore(now time.Time, req *core.Query, targets []soonest.Region) (longest prefix.Match) {
	for i := range targets {
		longest = prefix.Longer(longest, s.opts.Prefixes.Find(now, holder(targets[i].ID), &req.Request))
	}
	return longest
}

// rtt returns the round-trip time to a region.
func (s *Spiller) rtt(to core.RegionID) time.Duration {
	for _, t := range s.opts.Trips() {
		if t.A == min(to, s.opts.Region) && t.B == max(to, s.opts.Region) {
			return t.RTT.Duration()
		}
	}
	return unknownRTT
}

// Rooms returns how full the caches of the request's working targets are, best target first.
func (s *Spiller) Rooms(now time.Time, req *core.Query) []conversations.Target {
	scope := s.scopeOf(req)
	same := s.sameAs(*req)
	s.mu.Lock()
	defer s.mu.Unlock()
	row, _ := s.rowLocked(now, nameOf(&req.Request))
	var out []conversations.Target
	for _, t := range scope.targets(&row) {
		m := s.statusOf(&t, req)
		if m != nil && m.Failing == 0 && same(t.Region) && !s.failedLocked(t.Region, now) {
			out = append(out, conversations.Target{
				Region:         t.Region,
				CacheTokens:    m.CacheTokens,
				ContextTokens:  m.ContextTokens,
				HeldBack:       m.HeldBack,
				NewcomerTokens: m.NewcomerTokens,
				OtherWeights:   s.hasOtherWeightsLocked(t.Region, &req.Request),
			})
		}
	}
	return out
}
