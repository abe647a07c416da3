package controller

import (
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// ProbeEvery is the probe interval. At this interval, two probes of an unreachable region have failed within 2.2 s.
	// That is about when the region's status becomes stale, after four missed updates.
	ProbeEvery = 500 * time.Millisecond

	// ProbeTimeout allows three round trips (TCP, TLS, request) of at most 350 ms each, plus slack for a busy
	// machine.
	ProbeTimeout = 1200 * time.Millisecond
)

// Reply is the outcome of a probe.
type Reply uint8

// Probe outcomes, worst first.
const (
	Silence  Reply = iota + 1 // no HTTP response in time
	Stranger                  // a response not signed by one of the region's agents
	Account                   // a signed response with the region's status
)

// String returns the name used in logs and metrics.
func (r Reply) String() string {
	switch r {
	case Silence:
		return "silence"
	case Stranger:
		return "stranger"
	case Account:
		return "account"
	default:
		return "none"
	}
}

// Counts reports whether r counts as a successful probe, given the age of the region's status. An unsigned response
// may come from a load balancer with no live agents, so it counts only while the status is fresh. It is not
// rejected outright, because a proxy may not forward the probe path.
func (r Reply) Counts(age time.Duration) bool {
	return r == Account || r == Stranger && age < director.StaleAfter
}

// Findings holds the probe results of each region. Create it with make.
type Findings map[core.RegionID]*Finding

// Of returns a region's entry, creating it if needed.
func (f Findings) Of(id core.RegionID) *Finding {
	if f[id] == nil {
		f[id] = &Finding{Probe: director.Probe{Region: id}}
	}
	return f[id]
}

// Keep removes the entries of regions that are not in all.
func (f Findings) Keep(all []core.Region) {
	maps.DeleteFunc(f, func(id core.RegionID, _ *Finding) bool {
		return !slices.ContainsFunc(all, func(r core.Region) bool { return r.ID == id })
	})
}

// Probes returns the results for [Controller.Step], sorted by region.
func (f Findings) Probes() []director.Probe {
	out := make([]director.Probe, 0, len(f))
	for _, id := range slices.Sorted(maps.Keys(f)) {
		out = append(out, f[id].Probe)
	}
	return out
}

// Finding accumulates a region's probe results. Probes overlap, so a result is ignored if a later probe has
// already finished.
type Finding struct {
	director.Probe
	newest time.Time // start time of the newest finished probe
	broken bool      // see RecordBreak
}

// Record adds a probe result and reports whether it may change the region's health, in which case the caller
// should step the controller at once.
func (f *Finding) Record(began time.Time, answered bool) (news bool) {
	if began.Before(f.newest) {
		return false
	}
	f.broken = f.broken && !answered
	f.newest, f.Refused = began, f.broken
	if answered {
		f.Failed, f.Answered, f.Ever = 0, f.Answered+1, true
	} else {
		f.Failed, f.Answered = f.Failed+1, 0
	}
	return f.Failed == 2 || f.Answered == 1 || f.Answered == 2
}

// RecordRefusal is like [Finding.Record] for a probe whose connection was refused.
func (f *Finding) RecordRefusal(began time.Time) (news bool) {
	if began.Before(f.newest) {
		return false
	}
	first := !f.Refused
	news = f.Record(began, false)
	f.Refused = true
	return news || first
}

// RecordBreak notes that the region has closed the probes' connection without notice, and reports whether that is news. It
// counts as a refusal until a probe succeeds, because the port of a crashed gateway may stay open and refuse nothing.
func (f *Finding) RecordBreak() (news bool) {
	news = !f.Refused
	f.broken, f.Refused = true, true
	return news
}
