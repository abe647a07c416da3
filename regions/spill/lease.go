package spill

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/kvcache"
)

// usageLocked returns this agent's usage of a target, creating the entry if needed.
func (s *Spiller) usageLocked(k target) *usage {
	if s.usage[k] == nil {
		s.usage[k] = &usage{}
	}
	return s.usage[k]
}

func (s *Spiller) claimLocked(now time.Time, t *regions.SpillTarget, m regions.ModelName) *Lease {
	s.usageLocked(target{t.Region, m}).change(now, regions.Slots(1))
	return &Lease{spiller: s, target: *t, model: m}
}

// Lease is a claim on one slot in a peer region.
type Lease struct {
	spiller  *Spiller
	target   regions.SpillTarget
	model    regions.ModelName
	released bool // guarded by the spiller's lock

	// These are set only if the request has prompt hashes.
	forecast  kvcache.Forecast
	retention *kvcache.Retention // guarded by the spiller's lock
}

// Region returns the peer region's ID.
func (l *Lease) Region() regions.ID { return l.target.Region }

// Endpoint returns the address of its gateway.
func (l *Lease) Endpoint() regions.Endpoint { return l.target.Endpoint }

// Done releases the lease. Only the first call has an effect. [regions.EndNotStarted] means
// that the region was full.
func (l *Lease) Done(now time.Time, out regions.Outcome) {
	s := l.spiller
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.released {
		return
	}
	l.released = true
	region, key := l.target.Region, target{l.target.Region, l.model}
	s.usageLocked(key).change(now, -regions.Slots(1))
	switch {
	case out.End == regions.EndPodLost && !out.SawBytes:
		// A response that breaks off later may be the fault of one pod, not of the region.
		s.failed[region] = now
	case out.End == regions.EndNotStarted:
		s.full[key] = now
	case out.End == regions.EndServed && l.retention != nil:
		l.retention.Learn(now, l.forecast, out)
	}
}

// lostPause is how long a region is skipped after a connection failure. In that time the directors
// notice too, and stop listing it as a spillover target.
const lostPause = 3 * time.Second

// fullPause is how long a full region is skipped for a model: about the time that a busy pool
// needs to free a slot.
const fullPause = 250 * time.Millisecond

func (s *Spiller) fullLocked(k target, now time.Time) bool {
	at, ok := s.full[k]
	return ok && now.Sub(at) < fullPause
}

func (s *Spiller) failedLocked(region regions.ID, now time.Time) bool {
	at, ok := s.failed[region]
	return ok && now.Sub(at) < lostPause
}
