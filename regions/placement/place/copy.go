package place

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

// QueuedCopy returns the queue entry for a copy: a second attempt that runs beside one that may have stalled. The original has
// been admitted, so the copy may wait even if the request is spilled in, and for longer than its client allowed.
func (s *Search) QueuedCopy(limit time.Duration) admit.Entry {
	query := s.local()
	query.LastResort = nil
	entry := admit.NewEntry(&query)
	entry.From, entry.MaxWait = "", limit
	return entry
}

// TryCopy implements [admit.Try] for a copy. It accepts the same destinations as [Search.ClaimSpare], but never claims a pod only
// to release it, because a release would call back into the queue.
func (s *Search) TryCopy(now time.Time, queue admit.QueueState) admit.TryResult {
	if !s.ClaimSpare(now, true).None() {
		return admit.Done
	}
	if queue.Ahead > 0 {
		return admit.Pass
	}
	req := s.local()
	req.Tried = slices.Concat(req.Tried, s.Places.Pool.SilentPods(req.Model))
	s.found.Pod, _ = s.Places.Pool.Claim(now, req)
	if s.found.None() {
		return admit.Pass
	}
	return admit.Done
}
