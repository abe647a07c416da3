package director

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// remember counts losses and returns since the verdict before, and holds a region that is
// back, unless others have had it all the time. One that ended by its own word was not lost
// by accident.
func (v *Verdict) remember(old *Verdict, now time.Time, first time.Duration, steady bool) {
	if old == nil {
		return
	}
	v.Losses, v.Back, v.Aside = old.Losses, old.Back, 0
	switch {
	case v.State == Lost && old.State < Leaving && old.State != Unknown:
		if now.Sub(v.Back) > longestHold {
			v.Losses = 0
		}
		v.Losses++
	case v.State < Leaving && old.State == Lost && v.Losses > 0:
		v.Back = now
	}
	since, held := now.Sub(v.Back), hold(first, v.Losses)
	switch {
	case v.State >= Leaving || steady || since < 0 || held == 0:
	case since < held:
		v.Aside = regions.Whole
		v.Reason += ", in hold-down after being lost"
	case since < held+returnOver:
		v.Aside = min(regions.Whole-1, regions.Whole-regions.Permille(mulDiv(int64(since-held), int64(regions.Whole), int64(returnOver))))
		v.Reason += ", traffic is ramping up after hold-down"
	}
}

// Held reports whether the region has only what the others have no room for.
func (v Verdict) Held() bool { return v.Aside == regions.Whole }

// steady are the regions that were not lost of late, by this director's own witness: two that
// believed each other would never lose one.
func steady(all []Verdict) []regions.ID {
	var out []regions.ID
	for _, v := range all {
		if v.usable() && v.Confidence > 0 && v.Aside == 0 && !v.Told {
			out = append(out, v.Region)
		}
	}
	return out
}

// hold is for how long a region is held that was lost so often, given for how long after the
// first time.
func hold(first time.Duration, losses int) time.Duration {
	if losses <= 0 {
		return 0
	}
	return min(min(first, longestHold)<<min(losses-1, 10), longestHold)
}
