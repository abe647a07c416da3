package director

import (
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// confirmDelay is how much later than this director's own detection of an outage a peer's report must arrive to count
// as evidence that the region is up. Peers detect a real loss within 0.7 s and publish it at once, so an earlier report
// may only mean that the peer has not noticed yet.
const confirmDelay = time.Second

// isDown reports whether the health signals take the region out of service.
func (v *Verdict) isDown() bool { return v.State == Lost || v.State == Degraded && v.Confidence == 0 }

// applyQuorum restores a region that this director sees as down if a majority of directors reach it.
// The region is out of service until their reports arrive, because waiting for them first would delay every real
// failover by a second.
func (v *Verdict) applyQuorum(old *Verdict, in *Inputs, now time.Time) {
	if !v.isDown() {
		return
	}
	v.Gone, v.Left = now, now
	if old != nil && !old.Gone.IsZero() {
		v.Gone = old.Gone
	}
	if old != nil && !old.Left.IsZero() {
		v.Left = old.Left
	}
	if has, _ := in.countPeerViews(v.Region, v.Gone.Add(confirmDelay)); 2*has > len(in.Others)+1 {
		v.keepInService(fmt.Sprintf(", but %d of %d other directors reach it", has, len(in.Others)))
	}
}

// keepInService marks a locally unreachable region as degraded on the evidence of peers.
func (v *Verdict) keepInService(reason string) {
	from := "lost from here"
	if v.State != Lost {
		from = "unreachable from here"
	}
	*v = Verdict{Region: v.Region, State: Degraded, Confidence: reducedConfidence, Gone: v.Gone, Told: true, Reason: from + reason}
}

const (
	// relayedMaxAge is how long a relayed status shows that a region is alive. It covers the 10 s between relays, plus
	// the 13 s of age that a status may already have when it is relayed.
	relayedMaxAge = 25 * time.Second

	// removalWindow is the period in which a director removes at most a third of all slots on its own evidence.
	// It gives autoscalers and operators about a minute to react.
	removalWindow = time.Minute
)

// limitRemovals limits the removal of regions that this director sees as down but peers see as
// alive. If more than half of all slots are down, all such regions stay in service. Otherwise they
// are removed up to a third of all slots per [removalWindow]. Beyond these limits a local network
// failure is the likelier cause, and the remaining regions would be overloaded. One region may
// exceed the one-third limit if it is the first in its window. Regions that no peer sees are removed
// without limit.
func (in *Inputs) limitRemovals(all []Verdict, merged []core.Region, now time.Time) {
	var gone, slots int64
	var alone []int
	have, by := make([]int64, len(all)), make([]string, len(all))
	for i := range all {
		for _, m := range merged[i].Models {
			have[i] += int64(min(m.Slots, core.Slots(maxSequences)))
		}
		if slots += have[i]; !all[i].isDown() {
			continue
		}
		gone += have[i]
		if by[i] = in.peerEvidence(&all[i], &merged[i], now); by[i] != "" {
			alone = append(alone, i)
		}
	}
	slices.SortStableFunc(alone, func(i, j int) int { return all[i].Left.Compare(all[j].Left) })
	var late int64
	for _, i := range alone {
		switch {
		case 2*gone > slots:
			all[i].keepInService(" with most of the fleet, but " + by[i])
		case now.Sub(all[i].Left) >= removalWindow:
		case late > 0 && 3*(late+have[i]) > slots:
			all[i].keepInService(" with more than a third of the fleet within a minute, but " + by[i])
		default:
			late += have[i]
		}
	}
}

// peerEvidence describes the evidence that a locally unreachable region is alive. It returns "" if there is none,
// if most directors agree that the region is down, or if it announced a drain or shutdown.
func (in *Inputs) peerEvidence(v *Verdict, r *core.Region, now time.Time) string {
	since, old := v.Gone.Add(confirmDelay), in.Control.verdict(v.Region)
	has, not := in.countPeerViews(v.Region, since)
	// A recent status counts as evidence only if it was relayed, which shows as a status that has been stale. A region
	// that keeps sending fresh statuses directly but fails probes is still starting.
	passed := now.Sub(r.Heard) >= StaleAfter || old != nil && old.Told
	switch {
	case r.Draining || r.Stopping || not > 0 && not+1 > has:
		return ""
	case has > 0:
		return "another director reaches it"
	case passed && r.Heard.After(since) && now.Sub(r.Heard) < relayedMaxAge:
		return "other members still receive its status"
	default:
		return ""
	}
}

// countPeerViews counts the peers that, since the given time, reported region r as reachable and as unreachable.
func (in *Inputs) countPeerViews(r core.RegionID, since time.Time) (has, not int) {
	for i := range in.Others {
		switch x := &in.Others[i]; {
		case x.Heard.Before(since) || len(x.Has) == 0: // a peer that reaches no region is itself cut off
		case slices.Contains(x.Has, r):
			has++
		default:
			not++
		}
	}
	return has, not
}
