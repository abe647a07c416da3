package clientstats

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// trialFor is how long to wait for a network's requests to appear at the region that it is sent to on trial. It
	// allows for existing connections to end, which takes five minutes, and for the ten requests that an agent needs
	// before it reports a network. Networks whose resolver sends no client subnet never appear.
	trialFor = 15 * time.Minute
	// trialAgain is the delay before a network is tried at the same region again. Agents accumulate a network's
	// requests over a day, so repeated trials can together yield enough requests from a network with little traffic.
	trialAgain = 6 * time.Hour
	// maxTrials limits the regions at which one network is tried within trialAgain. With the default region's RTT that
	// gives four RTTs, which are enough to locate the network.
	maxTrials = 3
	// firstRecheck is when a rerouted network is measured at its default region again, in case the high RTT was
	// temporary. The interval quadruples up to maxRecheck.
	firstRecheck, maxRecheck = time.Hour, 7 * 24 * time.Hour
)

// trackedNetwork is a network's routing and trial state, which outlives agent restarts.
type trackedNetwork struct {
	cell          core.CellID
	nearer, trial core.RegionID
	tried         []trialStart // recent trials, oldest first
	seen          time.Time    // last request; zero if none since startup
	missed        time.Time    // when its requests stopped reaching the nearer region although that was open
	checked       time.Time    // when it left its default region or was last measured there
	recheckAfter  time.Duration
}

type trialStart struct {
	region core.RegionID
	at     time.Time
}

// observation is what the regions report about one network.
type observation struct {
	trips    []core.Reach    // lowest RTT per region; 0 if unmeasured
	activeAt []core.RegionID // regions now receiving its requests
}

func (s *observation) at(region core.RegionID) bool { return slices.Contains(s.activeAt, region) }

func (s *observation) has(region core.RegionID) bool {
	return slices.ContainsFunc(s.trips, func(t core.Reach) bool { return t.Region == region })
}

// expire ends a timed-out trial. A trial whose region became unavailable does not count as an attempt.
func (f *trackedNetwork) expire(now time.Time, steady func(core.RegionID) bool) {
	if f.seen.IsZero() {
		f.seen, f.checked, f.recheckAfter = now, now, rttRetention
	}
	switch last := len(f.tried) - 1; {
	case f.trial == "":
	case !steady(f.trial):
		f.trial, f.tried = "", f.tried[:last]
	case now.Sub(f.tried[last].at) >= trialFor:
		f.trial = ""
	}
	f.tried = slices.DeleteFunc(f.tried, func(v trialStart) bool { return now.Sub(v.at) >= trialAgain })
}

// evaluate updates f from an observation and returns the region to try next, if any.
//
// A network stays assigned to a nearer region only while its requests arrive there. Some networks cannot be steered
// individually by DNS, yet a failover gives them an RTT to another region. Their load must be planned for the region
// that it really goes to.
func (f *trackedNetwork) evaluate(now time.Time, s *observation, model Distances, steady func(core.RegionID) bool) (next core.RegionID) {
	if f.seen = now; s.at(f.trial) {
		f.trial = ""
	}
	own, best := model.Own(f.cell), model.Nearer(f.cell, s.trips, f.nearer)
	home := slices.IndexFunc(own, steady)
	switch {
	case best == "":
		f.nearer = ""
	case best != f.nearer && s.at(best) && home >= 0:
		f.nearer, f.missed, f.checked, f.recheckAfter = best, time.Time{}, now, firstRecheck
	case f.nearer == "" || s.at(f.nearer) || !steady(f.nearer) || f.trial != "":
		f.missed = time.Time{}
	case f.missed.IsZero():
		f.missed = now
	case now.Sub(f.missed) >= trialFor:
		f.nearer = ""
	}
	closed := func(region core.RegionID) bool {
		return !steady(region) || slices.ContainsFunc(f.tried, func(v trialStart) bool { return v.region == region })
	}
	switch {
	case f.trial != "" || home < 0 || !s.at(f.nearer) && !slices.ContainsFunc(own, s.at): // a trial starts only from the default or the nearer region
		return ""
	case f.nearer != "" && now.Sub(f.checked) >= f.recheckAfter:
		return own[home]
	case len(f.tried) >= maxTrials:
		return ""
	case best != f.nearer && !closed(best):
		return best
	}
	return model.Promising(f.cell, s.trips, func(region core.RegionID) bool {
		return closed(region) || s.has(region) || slices.Contains(own, region)
	})
}

func (f *trackedNetwork) startTrial(now time.Time, region core.RegionID) {
	f.trial, f.tried = region, append(f.tried, trialStart{region, now})
	if now.Sub(f.checked) >= f.recheckAfter {
		f.checked, f.recheckAfter = now, min(4*f.recheckAfter, maxRecheck)
	}
}

// idle reports whether f can be discarded.
func (f *trackedNetwork) idle() bool { return f.nearer == "" && len(f.tried) == 0 }
