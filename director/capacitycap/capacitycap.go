// Package capacitycap computes trusted capacity: a cap on a region's reported capacity that grows with the work it has
// done. The region's certificate sets a hard limit. Below that, this cap keeps a misconfiguration, stolen key or
// bad estimate from attracting all traffic at once.
package capacitycap

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// Delay is the minimum interval between increases of trusted capacity. It is the time for a plan change to show in
	// a region's load, with a TTL of up to 20 s. With a shorter delay, the trusted capacity of a region that overstates
	// its capacity could double several times before a queue exposes the error.
	Delay = 25 * time.Second
	// completionWindow is how long a completed request counts as evidence of work. It exceeds the duration of
	// long responses.
	completionWindow = time.Minute
	// days is the length of the history, which covers every weekday's peak.
	days = 7
	// maxPod caps the capacity, one pod's worth, that a region is trusted with before it has done any work. LLM engines
	// run 256 to 1,024 sequences at once.
	maxPod core.MilliSlots = 1024 * 1000
	// bootstrapPeriod is how long a director without saved state trusts all claims. Limiting every region to one pod's
	// capacity at first would turn a lost state file into an outage. A minute lets a whole fleet start.
	bootstrapPeriod = time.Minute
)

// Account is a region's work history and trusted capacity for one model.
type Account struct {
	Region core.RegionID  `json:"Region"`
	Model  core.ModelName `json:"Model"`
	// Most is the highest capacity that the region proved by its work (see [Account.demonstrated]) on each of the last
	// seven days, indexed by Unix day modulo 7.
	Most [days]core.MilliSlots `json:"Most"`
	Day  int64                 `json:"Day"` // latest Unix day in Most
	// Granted is the trusted capacity, and Risen the time it last increased.
	Granted core.MilliSlots `json:"Granted"`
	Risen   time.Time       `json:"Risen"`
}

// Work is a region's report for one model.
type Work struct {
	Claimed  core.MilliSlots
	Pods     int // pods that accept requests
	InFlight core.MilliSlots
	Queued   core.MilliSlots
	// Completed is set if the region recently completed a request.
	Completed bool
}

// dayOf returns the number of days since the Unix epoch.
func dayOf(now time.Time) int64 { return now.Unix() / int64(24*time.Hour/time.Second) }

// demonstrated returns the capacity that w proves: all of the trusted capacity if the region is reasonably busy
// with almost no queue, otherwise its in-flight load. Plans leave headroom, so a healthy region is never full,
// while an overrated one builds a queue.
func (a *Account) demonstrated(w Work) core.MilliSlots {
	const part = 4 // busy: in flight >= grant/4; almost no queue: queued <= in flight/4
	if part*w.InFlight >= a.Granted && part*w.Queued <= w.InFlight {
		return a.Granted
	}
	return min(w.InFlight, a.Granted)
}

// Next returns the account updated with a report. The trusted capacity (Granted) tends toward twice the highest
// capacity demonstrated in the last seven days, and is at least the capacity of one pod. It doubles at most once per
// [Delay], so each increase must be backed by work.
func (a Account) Next(w Work, now time.Time) Account {
	day := dayOf(now)
	for a.Day = max(a.Day, day-days); a.Day < day; {
		a.Day++
		a.Most[a.Day%days] = 0
	}
	if w.Completed {
		most := &a.Most[day%days]
		*most = max(*most, a.demonstrated(w))
	}
	pod := min(w.Claimed/core.MilliSlots(max(1, w.Pods)), maxPod)
	earned := max(pod, 2*slices.Max(a.Most[:]))
	switch {
	case earned <= a.Granted || a.Granted < pod:
		a.Granted = max(pod, min(earned, a.Granted))
	case now.Sub(a.Risen) >= Delay:
		a.Granted, a.Risen = min(earned, 2*a.Granted), now
	}
	return a
}

// Past returns an account whose history justifies granting the given number of slots.
func Past(id core.RegionID, m core.ModelName, slots core.MilliSlots, now time.Time) Account {
	return Account{Region: id, Model: m, Day: dayOf(now)}.grant(slots, now)
}

// grant trusts the claimed capacity without evidence of work.
func (a Account) grant(claimed core.MilliSlots, now time.Time) Account {
	most := &a.Most[a.Day%days]
	*most = max(*most, (claimed+1)/2)
	a.Granted, a.Risen = max(a.Granted, claimed), now
	return a
}
