package spill

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

// usageLocked returns this agent's usage of a target, creating the entry if needed.
func (s *Spiller) usageLocked(k target) *usage {
	if s.usage[k] == nil {
		s.usage[k] = &usage{}
	}
	return s.usage[k]
}

func (s *Spiller) claimLocked(now time.Time, t *regions.SpillTarget, scope scope) *Lease {
	req := scope.req
	l := &Lease{spiller: s, target: *t, budget: s.budgetOf(t.Region, nameOf(req)), low: req.Class < regions.ClassNormal, sent: now}
	l.foreign = scope.holders.IsUnable(s.opts.Region)
	l.hasResort = req.LastResort != nil
	l.countLocked(now, regions.Slots(1))
	l.recordPromptLocked(now, req)
	return l
}

// countLocked changes the usage of the lease's target, and returns it.
func (l *Lease) countLocked(now time.Time, by regions.MilliSlots) *usage {
	used := l.spiller.usageLocked(l.budget)
	used.change(now, by)
	if l.low {
		used.lowInFlight += by
	}
	if l.hasResort {
		used.withResort += by
	}
	if !l.foreign {
		used.out += by
	}
	if !l.foreign && l.low {
		used.lowOut += by
	}
	return used
}

// Lease is a claim on one slot in a peer region.
type Lease struct {
	spiller   *Spiller
	target    regions.SpillTarget
	budget    target
	low       bool
	foreign   bool // no local pod could ever serve the request
	hasResort bool
	mayWait   bool // in the region's queue
	sent      time.Time
	released  bool // guarded by the spiller's lock

	// These are set only if the request has prompt hashes.
	forecast  prefix.Forecast
	retention *prefix.Retention // guarded by the spiller's lock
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
	used := l.countLocked(now, -regions.Slots(1))
	switch {
	case out.End == regions.EndPodLost && !out.SawBytes:
		// A response that breaks off later may be the fault of one pod, not of the region.
		s.failed[l.target.Region] = now
		s.links[l.target.Region] = s.links[l.target.Region].afterFailure(now, l.sent)
	case out.End == regions.EndNotStarted && l.mayWait && now.Sub(l.sent) >= place.MinStay: // it was not refused
	case out.End == regions.EndNotStarted && l.low:
		used.fullForLow = used.fullForLow.after(now, l.sent, used.lowInFlight)
	case out.End == regions.EndNotStarted:
		used.full = used.full.after(now, l.sent, used.inFlight)
		if l.mayWait {
			used.queueFull = used.queueFull.after(now, l.sent, used.inFlight)
		}
	case out.End == regions.EndServed:
		l.recordSuccessLocked(now, out)
	}
}

func (l *Lease) recordSuccessLocked(now time.Time, out regions.Outcome) {
	if links := l.spiller.links; l.sent.After(links[l.target.Region].failed) {
		delete(links, l.target.Region)
	}
	if l.retention != nil {
		l.retention.Learn(now, l.forecast, out)
	}
}

// lostPause is how long a region is skipped after a connection failure. In that time the directors
// notice too, and stop listing it as a spillover target.
const lostPause = 3 * time.Second

func (s *Spiller) failedLocked(region regions.ID, now time.Time) bool {
	at, ok := s.failed[region]
	return ok && now.Sub(at) < lostPause
}
