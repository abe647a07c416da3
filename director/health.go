package director

import (
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// State is a region's health state.
type State uint8

// Health states. Unknown means that the status was only relayed and the region is not yet probed; it is treated as
// Lost. The others are ordered best to worst.
const (
	Unknown State = iota
	Ready
	Degraded // alive, but probes fail
	Leaving  // agents are shutting down; used only if no region is ready
	Draining // drained by an operator
	Lost     // status is stale and probes fail
)

// String returns the name used in logs, metrics and the admin API.
func (s State) String() string {
	switch s {
	case Ready:
		return "ready"
	case Degraded:
		return "degraded"
	case Leaving:
		return "leaving"
	case Draining:
		return "draining"
	case Lost:
		return "lost"
	default:
		return "unknown"
	}
}

// Verdict is a region's health state and the evidence for it.
type Verdict struct {
	Region     core.RegionID `json:"Region"`
	State      State         `json:"State"`
	Confidence core.Permille `json:"Confidence"` // fraction of the reported capacity that plans use
	Reason     string        `json:"Reason"`
	// Losses counts how often the region was lost. The count restarts after the region has stayed up for
	// [longestHold].
	Losses int `json:"Losses"`
	// Back is the time of the region's last recovery.
	Back time.Time `json:"Back"`
	// Aside is the fraction of capacity used only for overflow: all of it during hold-down, then falling to zero over
	// [slowStart].
	Aside core.Permille `json:"Aside"`
	// Gone is when this director's own signals marked the region down, or zero if it is up. Left is when clients were
	// rerouted as a result.
	Gone time.Time `json:"Gone"`
	Left time.Time `json:"Left"`
	// Told is set if the region stays in service although Gone is set, because other members report that it is alive.
	Told bool `json:"Told"`
	// Expired is that of the region's [Probe]. Such a region gets clients only if no other can serve them.
	Expired bool `json:"Expired,omitempty"`
}

const (
	// missedStatuses is the number of consecutive missed statuses after which the last one is stale. At 10% packet
	// loss, four misses in a row have a probability of 10^-4, whereas three in a row would happen to each region every
	// eight minutes.
	missedStatuses = 4

	// statusGrace allows for network and timer jitter.
	statusGrace = 100 * time.Millisecond

	// StaleAfter is the age at which a status stops being evidence that its agent is alive.
	StaleAfter = missedStatuses*core.StatusEvery + statusGrace

	// failedProbes is the number of consecutive probe failures that mark an endpoint unreachable. A single failure
	// may be a lost SYN.
	failedProbes = 2

	// excludeProbes is the number of consecutive probe failures that take a region out of service despite a fresh
	// status, as when the gateway hangs but gossip works. At 10% packet loss up to 19% of probes fail (a handshake
	// packet is lost and the retransmission is late). Two would then fail in a row every 14 s, but eight only once
	// in three days.
	excludeProbes = 8

	// returnProbes is the number of consecutive successful probes that restore a lost region. One success is not
	// enough, because a restarting gateway may answer just once.
	returnProbes = 2
)

const lastingDrainReason = "drained by the setting agent.draining"

// Judge evaluates the health of each region in the snapshot, in ID order, from two independent signals: the age of
// its status and this director's probes.
//
//	status  probes  state
//	fresh   pass    ready
//	fresh   fail    degraded: half confidence, none after eight failures
//	stale   pass    ready: half confidence
//	stale   fail    lost
//
// Probes pass if one ever succeeded and the last two did not both fail. A fresh status suffices before the first
// probe. A draining or leaving region keeps that state while either signal is good. A lost region needs two
// consecutive successes to recover, and then enters hold-down.
//
// Packet loss cannot cause a refused or broken connection. One of those and one missed status therefore take a region out of
// service at once, as degraded with no confidence, about 1.5 s before its status is stale.
//
// A region that this director sees as down stays in service if a majority of directors still reach
// it a second later. Without a majority, [Inputs.limitRemovals] bounds how much capacity one
// director removes.
//
// If all regions are unreachable, those that were lost last keep their confidence and stay in use.
//
// An operator's drain overrides both signals, as does a drain in the region's settings.
func Judge(in Inputs, now time.Time) []Verdict {
	probes := make(map[core.RegionID]Probe, len(in.Probes))
	for _, p := range in.Probes {
		probes[p.Region] = p
	}
	merged, overrides := in.Snapshot.Regions(), override.Stand(in.Overrides, now)
	out := make([]Verdict, len(merged))
	for i := range merged {
		r := &merged[i]
		out[i] = evaluateLocal(in.Control.verdict(r.ID), r, probes[r.ID], now)
		out[i].applyQuorum(in.Control.verdict(r.ID), &in, now)
	}
	in.limitRemovals(out, merged, now)
	for i := range out {
		v := &out[i]
		v.Expired = probes[v.Region].Expired
		has, _ := in.countPeerViews(v.Region, time.Time{})
		v.applyHoldDown(in.Control.verdict(v.Region), now, in.Hold, has > 0)
		if o := overrides.Drained(v.Region); o != nil {
			v.State, v.Reason = Draining, "drained "+o.By()
		}
		if merged[i].LastingDrain {
			v.State, v.Reason = Draining, lastingDrainReason
		}
	}
	keepLastView(out, merged)
	if !slices.ContainsFunc(out, Verdict.usable) {
		for i := range out {
			// If no region is usable, either this director was cut off or every region is needed as soon as it
			// recovers. Resetting the loss count skips the hold-down.
			out[i].Losses = 0
		}
	}
	return out
}

// evaluateLocal evaluates a region from local signals and its previous state, which may be nil.
func evaluateLocal(old *Verdict, r *core.Region, probe Probe, now time.Time) Verdict {
	v := evaluateSignals(r, probe, now)
	switch {
	case !untried(r, probe, now):
	case old == nil || old.State == Unknown:
		v = Verdict{Region: r.ID, Reason: "status only relayed by other members, not yet probed"}
	default:
		v = *old
		v.Reason = "no status and not yet probed, previous state kept"
	}
	if old != nil && old.State == Lost && v.State < Leaving && probe.Answered < returnProbes {
		v = Verdict{Region: r.ID, State: Lost, Reason: "was lost, waiting for consecutive successful probes"}
	}
	return v
}

// usable reports whether the region can receive clients.
func (v Verdict) usable() bool { return v.State == Ready || v.State == Degraded }

// untried reports whether the status is stale and probes have no conclusive result yet.
func untried(r *core.Region, probe Probe, now time.Time) bool {
	return now.Sub(r.Heard) >= StaleAfter && !probe.Ever && probe.Failed < failedProbes
}

func evaluateSignals(r *core.Region, probe Probe, now time.Time) Verdict {
	fresh := now.Sub(r.Heard) < StaleAfter
	failed := probe.Failed >= failedProbes
	answers := probe.Ever && !failed
	v := Verdict{Region: r.ID, Confidence: core.Whole}
	switch {
	case !fresh && !answers:
		v.State, v.Confidence = Lost, 0
		v.Reason = fmt.Sprintf("no status, endpoint failed %d probes in a row", probe.Failed)
	case r.Draining:
		v.State, v.Reason = Draining, "drained by an operator"
	case r.Stopping:
		v.State, v.Reason = Leaving, "its agents are shutting down"
	case fresh && probe.Refused && now.Sub(r.Heard) >= core.StatusEvery+statusGrace:
		v.State, v.Confidence, v.Reason = Degraded, 0, "status overdue, endpoint refuses connections"
	case fresh && !failed:
		v.State, v.Reason = Ready, "status fresh, endpoint answers"
	case fresh:
		v.State, v.Confidence = Degraded, reducedConfidence
		if probe.Failed >= excludeProbes || !probe.Ever {
			v.Confidence = 0 // the status may be replayed, or the endpoint not up yet
		}
		v.Reason = fmt.Sprintf("status fresh, endpoint failed %d probes in a row", probe.Failed)
	default:
		v.State, v.Confidence = Ready, reducedConfidence
		v.Reason = "no status, endpoint answers"
	}
	return v
}

// JudgeRelayed evaluates health from relayed statuses alone, as gateways receive them by push/pull.
// The argument within limits the age of a status: regions with a newer one are ready at half
// confidence, and the others are lost.
func JudgeRelayed(s core.Snapshot, now time.Time, within time.Duration) []Verdict {
	var out []Verdict
	for _, r := range s.Regions() {
		v := Verdict{Region: r.ID, State: Lost, Reason: "no recent status"}
		switch {
		case now.Sub(r.Heard) >= within:
		case r.Draining:
			v.State, v.Reason = Draining, "drained by an operator"
		case r.Stopping:
			v.State, v.Reason = Leaving, "its agents are shutting down"
		default:
			v.State, v.Confidence, v.Reason = Ready, reducedConfidence, "status relayed by other members"
		}
		out = append(out, v)
	}
	return out
}
