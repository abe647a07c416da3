package census

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// trialFor is how long a network is waited for at a region: its connections live for five minutes, and the
	// agent there tells of it after ten requests. Who does not come has a resolver that does not say for whom it asks.
	trialFor = 15 * time.Minute
	// trialAgain is when it is tried there again: the agent adds up a slow network's requests within a day.
	trialAgain = 6 * time.Hour
	// mostTried is at how many regions it is tried within that time: by four round trips it is clear where it is.
	mostTried = 3
	// firstLook is when a network that has left is tried at home again, where nobody would else learn that a way
	// was long for a while only. Each next time is four times as late, up to lastLook.
	firstLook, lastLook = time.Hour, 7 * 24 * time.Hour
)

// followed is what is kept of a network beside what agents say, who forget with each restart.
type followed struct {
	cell          regions.CellID
	nearer, trial regions.ID
	tried         []visit       // of late, in order
	seen          time.Time     // when requests came last; zero if not since this process began
	missed        time.Time     // since when none come to the nearer region, though they could
	looked        time.Time     // when it left home, or was tried there
	patience      time.Duration // how long after that it is again
}

// visit is when a trial began.
type visit struct {
	region regions.ID
	at     time.Time
}

// sighting is what regions know of a network.
type sighting struct {
	trips []regions.Reach // the shortest to each that it came to; 0 where none is known
	comes []regions.ID    // where its requests come now
}

func (s *sighting) at(region regions.ID) bool { return slices.Contains(s.comes, region) }

func (s *sighting) has(region regions.ID) bool {
	return slices.ContainsFunc(s.trips, func(t regions.Reach) bool { return t.Region == region })
}

// age ends a trial that has lasted long enough. One that the plan can't carry out any more was none.
func (f *followed) age(now time.Time, steady func(regions.ID) bool) {
	if f.seen.IsZero() {
		f.seen, f.looked, f.patience = now, now, remembered
	}
	switch last := len(f.tried) - 1; {
	case f.trial == "":
	case !steady(f.trial):
		f.trial, f.tried = "", f.tried[:last]
	case now.Sub(f.tried[last].at) >= trialFor:
		f.trial = ""
	}
	f.tried = slices.DeleteFunc(f.tried, func(v visit) bool { return now.Sub(v.at) >= trialAgain })
}

// judge goes by what is known of the network now, and gives the region at which it should be tried, if any.
//
// It counts with a nearer region only while it does go there. A failover has regions measure those, too, whom
// no answer of their own reaches: their load must be planned for where it is.
func (f *followed) judge(now time.Time, s *sighting, earth Distances, steady func(regions.ID) bool) (next regions.ID) {
	if f.seen = now; s.at(f.trial) {
		f.trial = ""
	}
	own, best := earth.Own(f.cell), earth.Nearer(f.cell, s.trips, f.nearer)
	home := slices.IndexFunc(own, steady)
	switch {
	case best == "":
		f.nearer = ""
	case best != f.nearer && s.at(best) && home >= 0:
		f.nearer, f.missed, f.looked, f.patience = best, time.Time{}, now, firstLook
	case f.nearer == "" || s.at(f.nearer) || !steady(f.nearer) || f.trial != "":
		f.missed = time.Time{}
	case f.missed.IsZero():
		f.missed = now
	case now.Sub(f.missed) >= trialFor:
		f.nearer = ""
	}
	closed := func(region regions.ID) bool {
		return !steady(region) || slices.ContainsFunc(f.tried, func(v visit) bool { return v.region == region })
	}
	switch {
	case f.trial != "" || home < 0 || !s.at(f.nearer) && !slices.ContainsFunc(own, s.at): // no third region has it tried
		return ""
	case f.nearer != "" && now.Sub(f.looked) >= f.patience:
		return own[home]
	case len(f.tried) >= mostTried:
		return ""
	case best != f.nearer && !closed(best):
		return best
	}
	return earth.Promising(f.cell, s.trips, func(region regions.ID) bool {
		return closed(region) || s.has(region) || slices.Contains(own, region)
	})
}

// try begins the trial that judge has asked for.
func (f *followed) try(now time.Time, region regions.ID) {
	f.trial, f.tried = region, append(f.tried, visit{region, now})
	if now.Sub(f.looked) >= f.patience {
		f.looked, f.patience = now, min(4*f.patience, lastLook)
	}
}

// idle reports whether there is nothing to keep.
func (f *followed) idle() bool { return f.nearer == "" && len(f.tried) == 0 }
