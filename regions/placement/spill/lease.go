package spill

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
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

func (s *Spiller) claimLocked(now time.Time, t *core.SpillTarget, scope scope) *Lease {
	req := scope.req
	l := &Lease{spiller: s, target: *t, budget: s.budgetOf(t.Region, nameOf(&req.Request)), low: req.Class < core.ClassNormal, sent: now}
	l.foreign = scope.holders.IsUnable(s.opts.Region)
	l.hasResort = req.LastResort != nil
	l.link = s.linkLocked(t.Region)
	if l.link.begin(now, &l.upload, req.BodyBytes) {
		s.usageLocked(l.budget).uploading += core.Slots(1)
	}
	l.recordPromptLocked(now, &req.Request)
	l.countLocked(now, core.Slots(1))
	return l
}

// countLocked changes the usage of the lease's target, and returns it.
func (l *Lease) countLocked(now time.Time, by core.MilliSlots) *usage {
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
	target    core.SpillTarget
	budget    target
	low       bool
	foreign   bool // no local pod could ever serve the request
	hasResort bool
	mayWait   bool // in the region's queue
	sent      time.Time

	// The spiller's lock guards these.
	link       *link
	upload     upload
	isUploaded bool
	released   bool

	// These are set only if the request has prompt hashes.
	forecast  prefix.Forecast
	retention *prefix.Retention // guarded by the spiller's lock
}

// Region returns the peer region's ID.
func (l *Lease) Region() core.RegionID { return l.target.Region }

// Endpoint returns the address of its gateway.
func (l *Lease) Endpoint() core.Endpoint { return l.target.Endpoint }

// Uploaded records that the region has confirmed the receipt of the whole body. Only the first call has an effect.
func (l *Lease) Uploaded(now time.Time) {
	l.spiller.mu.Lock()
	defer l.spiller.mu.Unlock()
	if l.released || l.isUploaded {
		return
	}
	l.isUploaded = true
	l.endUploadLocked(now)
	l.link.succeed(l.sent)
	l.link.finish(now, l.upload, l.link.rtt)
}

// Done releases the lease. Only the first call has an effect. [core.EndNotStarted] means
// that the region was full.
func (l *Lease) Done(now time.Time, out core.Outcome) {
	s := l.spiller
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.released {
		return
	}
	l.released = true
	l.dropUploadLocked(now, out.End)
	used := l.countLocked(now, -core.Slots(1))
	switch {
	case out.End == core.EndPodLost && !out.SawBytes:
		// A response that breaks off later may be the fault of one pod, not of the region.
		l.link.failed = now
	case out.End == core.EndNotStarted && l.mayWait && now.Sub(l.sent) >= place.MinStay: // handed back, not refused
	case out.End == core.EndNotStarted && l.low:
		used.fullForLow = used.fullForLow.after(now, l.sent, used.lowInFlight)
	case out.End == core.EndNotStarted:
		used.full = used.full.after(now, l.sent, used.inFlight)
		if l.mayWait {
			used.queueFull = used.queueFull.after(now, l.sent, used.inFlight)
		}
	case out.End == core.EndServed:
		l.recordSuccessLocked(now, out)
	}
}

// endUploadLocked reports whether the lease's upload was pending.
func (l *Lease) endUploadLocked(now time.Time) bool {
	if !l.link.remove(&l.upload) {
		return false
	}
	used := l.spiller.usageLocked(l.budget)
	used.uploading -= core.Slots(1)
	used.change(now, 0)
	return true
}

// dropUploadLocked ends an upload that the region has not confirmed.
func (l *Lease) dropUploadLocked(now time.Time, end core.End) {
	switch took := now.Sub(l.sent) - l.link.rtt; {
	case !l.endUploadLocked(now):
	case end == core.EndServed:
		l.link.confirms = false
	case end != core.EndPodLost && took > max(slowUpload, l.link.usual(l.upload.bytes)): // it would have taken at least that long
		l.link.alone.Add(float64(l.upload.bytes), took)
	}
}

func (l *Lease) recordSuccessLocked(now time.Time, out core.Outcome) {
	l.link.succeed(l.sent)
	if l.retention != nil {
		l.retention.Learn(now, l.forecast, out)
	}
}
