package director

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// CutOffDelay is how long a director that is cut off holds back each DNS reply, so that resolvers prefer its peers.
// Unlike silence or SERVFAIL, a late reply still serves clients if all directors are cut off.
//
// Unbound chooses at random among the name servers within 400 ms of the fastest, so the delay must exceed that plus
// the RTT to a distant peer. BIND stops waiting for a reply after 800 ms.
const CutOffDelay = 700 * time.Millisecond

// CutOff reports whether a director has lost sight of the fleet: it knows regions, but neither reaches one nor hears
// from a peer that does. in must hold the result of [Judge], and peers is the number of other directors. If all of
// them are heard and reach no region either, the regions are at fault and no director is better informed.
func CutOff(in Inputs, peers int) bool {
	if !allUnreachable(in.Verdicts) {
		return false
	}
	peerSees := slices.ContainsFunc(in.Others, func(s Sight) bool { return len(s.Has) > 0 })
	return peerSees || len(in.Others) < max(1, peers)
}

// allUnreachable reports whether some regions are unreachable and no other is known to be alive.
func allUnreachable(all []Verdict) bool {
	alive := func(v Verdict) bool { return !v.unreachable() && v.State != Unknown }
	return slices.ContainsFunc(all, Verdict.unreachable) && !slices.ContainsFunc(all, alive)
}

// unreachable reports whether the region is lost, or would be if an operator had not drained it.
func (v Verdict) unreachable() bool {
	return v.State == Lost || v.State == Draining && !v.Gone.IsZero() && !v.Told
}

// presumedUp reports whether a lost region is planned as if it were ready; see [keepLastView].
func (v Verdict) presumedUp() bool { return v.State == Lost && v.Confidence > 0 }

// keepsLastView reports whether a plan rests on regions that are only presumed to be up.
func keepsLastView(places []Place) bool {
	return slices.ContainsFunc(places, func(p Place) bool { return p.Verdict.presumedUp() })
}

// keepLastView applies when all regions are unreachable. The likelier cause is this director's own network, so
// it presumes that the regions lost last are still up. Regions that it saw fail before them stay out of service, as do
// those that announced a drain or a shutdown.
func keepLastView(all []Verdict, merged []core.Region) {
	applies := allUnreachable(all)
	var lastLoss time.Time
	for _, v := range all {
		if v.Gone.After(lastLoss) {
			lastLoss = v.Gone
		}
	}
	for i := range all {
		v := &all[i]
		if v.State != Lost {
			continue
		}
		v.Confidence = 0 // after a restart, v may be a copy of the saved verdict
		if !applies || v.lostBefore(lastLoss) || merged[i].Draining || merged[i].Stopping {
			continue
		}
		v.Confidence = core.Whole
		v.Reason += "; still used, because it was among the last regions to be reached"
	}
}

// lostBefore reports whether the region was taken out of service in an earlier outage than the one that began at the
// given time. Regions that become unreachable at the same moment are found down within [StaleAfter] of each other.
// The region that began the outage is part of it, even if the clock was set back between Gone and Left.
func (v Verdict) lostBefore(outage time.Time) bool {
	return v.Gone.Before(outage) && !v.Left.IsZero() && outage.Sub(v.Left) > StaleAfter
}

// excludeEarlierLosses narrows a choice among lost regions to those that were lost last. It serves the same purpose as
// [keepLastView] for a director that still reaches a region, but none that has a given model or that a host allows.
func (p *planner) excludeEarlierLosses(usable []bool) {
	var lastLoss time.Time
	for i, place := range p.places {
		if usable[i] && place.Verdict.Gone.After(lastLoss) {
			lastLoss = place.Verdict.Gone
		}
	}
	for i, place := range p.places {
		usable[i] = usable[i] && !place.Verdict.lostBefore(lastLoss)
	}
}
