package spill

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/contexts"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/kvcache"
	"github.com/rhumb-lb/rhumb/regions/internal/sender"
)

// unknownRTT is assumed for a region whose round trip has not been measured. It is about the longest
// between two regions.
const unknownRTT = 300 * time.Millisecond

// Warmer returns the region in which a conversation's next few turns are expected to start
// soonest, or false if that is the local one. It counts round trips and the time to read the prompt.
//
// A conversation thus follows its cache to the region where it once spilled over. While the local pods
// evict conversations between turns, those with little in the cache move to the nearest target that does not.
func (s *Spiller) Warmer(now time.Time, req regions.Request, local *kvcache.Local) (regions.ID, bool) {
	if local.BytesPerSecond == 0 {
		return "", false
	}
	remotes := s.outlooks(now, &req)
	if !local.Longest.Continues && !slices.ContainsFunc(remotes, func(r outlook) bool { return r.Longest.Continues }) {
		return "", false
	}
	localBytes := local.Unread(req.PromptBytes)
	var best regions.ID
	var most time.Duration
	for i := range remotes {
		r := &remotes[i]
		saved := time.Duration((localBytes - r.Unread(req.PromptBytes)) / local.BytesPerSecond * float64(time.Second))
		if saved <= most || best != "" && !r.Longest.Continues { // keep the directors' order among cold regions
			continue
		}
		if saved -= kvcache.Turns * s.rtt(r.region); saved > most {
			best, most = r.region, saved
		}
	}
	return best, best != ""
}

// minBacklog is the wait behind other prompts from which a request may spill over, as it would from a gateway's queue.
const minBacklog = 500 * time.Millisecond

// Sooner returns the first target that is expected to deliver a first token within backlog, the time until a local pod
// would begin to read the prompt. Long prompts saturate an engine while most of its slots are free.
// A director must just have named the target, since trying one that is lost costs more than the backlog.
func (s *Spiller) Sooner(now time.Time, req regions.Request, backlog time.Duration) (regions.ID, bool) {
	if backlog < minBacklog || !s.Offered(now, now.Add(-lostPause), req) {
		return "", false
	}
	row, _ := s.Row(now, nameOf(&req))
	for _, t := range s.scopeOf(&req).targets(&row) {
		m := s.entryIn(t.Region, nameOf(&req))
		if m != nil && t.Budget >= regions.Slots(1) && s.rtt(t.Region)+m.Wait.Duration()+m.TTFT.Duration() < backlog {
			return t.Region, true
		}
	}
	return "", false
}

// outlook describes a peer region's caches for one request.
type outlook struct {
	region regions.ID
	kvcache.Outlook
}

// outlooks describes the request's spillover targets, in order.
func (s *Spiller) outlooks(now time.Time, req *regions.Request) []outlook {
	scope := s.scopeOf(req)
	s.mu.Lock()
	defer s.mu.Unlock()
	row, _ := s.rowLocked(now, nameOf(req))
	var out []outlook
	for _, t := range scope.targets(&row) {
		if s.failedLocked(t.Region, now) {
			continue
		}
		match := s.opts.Prefixes.Find(now, holder(t.Region), req)
		retention := s.retentionLocked(t.Region, req)
		out = append(out, outlook{t.Region, kvcache.Outlook{Longest: match, Cached: retention.Expect(now, match), Evicted: retention.Evicted(now)}})
	}
	return out
}

// retentionLocked returns the estimate of how long a region keeps the prompts of the request's model or
// adapter, creating it if needed.
func (s *Spiller) retentionLocked(region regions.ID, req *regions.Request) *kvcache.Retention {
	key := target{region, nameOf(req)}
	if s.retention[key] == nil {
		s.retention[key] = new(kvcache.Retention)
	}
	return s.retention[key]
}

// recordPromptLocked records that the lease's region is sent the request's prompt.
func (l *Lease) recordPromptLocked(now time.Time, req *regions.Request) {
	if len(req.Prefix) == 0 {
		return
	}
	s, region := l.spiller, l.target.Region
	l.forecast = kvcache.Forecast{Match: s.opts.Prefixes.Find(now, holder(region), req), PromptBytes: req.PromptBytes, By: sender.Of(req)}
	l.retention = s.retentionLocked(region, req)
	s.opts.Prefixes.Add(now, holder(region), req)
}

// rtt returns the round-trip time to a region.
func (s *Spiller) rtt(to regions.ID) time.Duration {
	if s.opts.Trips == nil {
		return unknownRTT
	}
	for _, t := range s.opts.Trips() {
		if t.A == min(to, s.opts.Region) && t.B == max(to, s.opts.Region) {
			return t.RTT.Duration()
		}
	}
	return unknownRTT
}

// Rooms returns how full the caches of the request's working targets are, best target first.
func (s *Spiller) Rooms(now time.Time, req *regions.Request) []contexts.Target {
	scope := s.scopeOf(req)
	same := s.sameAs(*req)
	s.mu.Lock()
	defer s.mu.Unlock()
	row, _ := s.rowLocked(now, nameOf(req))
	var out []contexts.Target
	for _, t := range scope.targets(&row) {
		m := s.entryIn(t.Region, s.budgetOf(t.Region, nameOf(req)).model)
		if m != nil && m.Failing == 0 && same(t.Region) && !s.failedLocked(t.Region, now) {
			out = append(out, contexts.Target{Region: t.Region, CacheTokens: m.CacheTokens, ContextTokens: m.ContextTokens, HeldBack: m.HeldBack})
		}
	}
	return out
}
