package gossip

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// This file keeps the last status of a region that cannot send another, because its certificate or this member's has
// expired. Such a status stays stale, and lasts until the region's endpoint has been silent for Options.Forget.

// heardTogether is how far apart two statuses may arrive for both agents to count as running at the time.
const heardTogether = time.Minute

// expiryFacts is what decides whether an expiry accounts for an agent's silence.
type expiryFacts struct {
	ownExpiry  time.Time // of this member's certificate
	lastStatus time.Time // when this member last received a status of any region
	lastSign   time.Time // the latest record.lastSign of any status
}

// silenced reports whether an expired certificate accounts for the lack of a status after r.
//
// A region that fell silent before the expiry may have been shut down, and its address may belong to someone else. So it
// counts only if TLS identifies it, or if this member has heard no region since, as when all machines were switched off.
func (f expiryFacts) silenced(r *record, now time.Time) bool {
	expiry := earlier(f.ownExpiry, r.notAfter)
	if r.status == nil || !now.After(expiry) {
		return false
	}
	usesTLS := len(r.status.Endpoints) > 0 && r.status.Endpoints[0].Scheme == "https"
	reportedToTheEnd := earlier(expiry, f.lastStatus).Sub(r.received) < heardTogether
	return usesTLS || reportedToTheEnd || !r.reached.IsZero()
}

// lastSign returns the time from which a record's retention counts.
func (r *record) lastSign() time.Time { return later(r.received, r.reached) }

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

func (s *store) expiryFactsLocked(ownExpiry time.Time) expiryFacts {
	f := expiryFacts{ownExpiry: ownExpiry}
	for _, r := range s.records {
		if r.status != nil {
			f.lastStatus = later(f.lastStatus, r.received)
			f.lastSign = later(f.lastSign, r.lastSign())
		}
	}
	return f
}

// silencedLocked returns the keys of the statuses of a region's last agents, if an expiry has silenced the latest.
func (s *store) silencedLocked(id core.RegionID, ownExpiry, now time.Time) (keys []recordKey) {
	var latest *record
	for _, r := range s.records {
		if !r.isStatusOf(id) {
			continue
		}
		if latest == nil || r.received.After(latest.received) {
			latest = r
		}
	}
	if latest == nil || !s.expiryFactsLocked(ownExpiry).silenced(latest, now) {
		return nil
	}
	for k, r := range s.records {
		if r.isStatusOf(id) && latest.received.Sub(r.received) < heardTogether {
			keys = append(keys, k)
		}
	}
	return keys
}

func (r *record) isStatusOf(id core.RegionID) bool { return r.status != nil && r.status.Region == id }

// SilencedByExpiry reports whether a region cannot report because its certificate or this member's has expired.
func (n *Node) SilencedByExpiry(id core.RegionID) bool {
	n.store.mu.Lock()
	defer n.store.mu.Unlock()
	return len(n.store.silencedLocked(id, n.cert().NotAfter, n.now())) > 0
}

// KeepRegion notes that a region's endpoint responds. If [Node.SilencedByExpiry] is true, the region's last status then
// lasts for another [Options.Forget], and no longer announces a shutdown.
func (n *Node) KeepRegion(id core.RegionID) {
	s, now := n.store, n.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range s.silencedLocked(id, n.cert().NotAfter, now) {
		kept := *s.records[k]
		kept.reached = now
		if kept.status.Stopping {
			kept.status = new(*kept.status)
			kept.status.Stopping = false
			s.dirty = true
		}
		s.records[k] = &kept
	}
}

// resumeRetention removes the restored records that are too old, or whose certificates have expired. It spares the
// statuses that an expiry has silenced. Those cannot be fetched again, so the time for which this member was down does
// not count against them.
func (s *store) resumeRetention(ownExpiry, now time.Time, retention time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	facts := s.expiryFactsLocked(ownExpiry)
	for k, r := range s.records {
		silence := facts.lastSign.Sub(r.lastSign())
		tooOld := r.override == nil && now.Sub(r.lastSign()) > retention
		switch {
		case facts.silenced(r, now) && silence <= retention:
			kept := *r
			kept.reached = now.Add(-silence)
			s.records[k] = &kept
		case tooOld || now.After(r.notAfter):
			s.dropLocked(k)
		}
	}
}

// forgetPredecessorsLocked forgets the statuses of the agents that ran in a region before the one with a revoked status.
// Otherwise one of them would become the region's last status, and bring the region back once its certificate expired.
func (s *store) forgetPredecessorsLocked(revoked *record) {
	for k, r := range s.records {
		if !r.isStatusOf(revoked.status.Region) {
			continue
		}
		if revoked.received.Sub(r.received) >= heardTogether || revoked.received.After(r.notAfter) {
			s.forgetContentLocked(k)
		}
	}
}
