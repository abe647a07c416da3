package director

import (
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
)

// State is a director's judgement of a region.
type State uint8

// The states of a region, from best to worst. One that is Unknown was not judged: it is known
// by others' word only and not yet probed, and is used as if it were lost.
const (
	Unknown State = iota
	Ready
	Degraded // speaks, but can't be connected to
	Leaving  // its agents are ending: used when no region is ready
	Draining // an operator's word: used by nobody
	Lost     // silent and can't be connected to
)

// String is the state's name in logs, metrics and the admin API.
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

// Verdict is the judgement of one region with the evidence that led to it.
type Verdict struct {
	Region     regions.ID
	State      State
	Confidence regions.Permille // 1000 means as good as its status says, 0 not to be used
	Reason     string
	// Losses is how often the region was lost, each time within [longestHold] of its last
	// return, and Back when that was. One that every director lost lately stands Aside for the
	// others with so much of its room: they have its former clients while they can. It is all of
	// it while the region is held, and less and less within [returnOver] afterwards.
	Losses int
	Back   time.Time
	Aside  regions.Permille
	// Gone is when this director gave it up by its own witness, zero if it has it, and Left since when
	// clients are sent elsewhere for that. Told is set where the word of others keeps it in all the same.
	Gone, Left time.Time
	Told       bool
}

const (
	// missedStatuses in a row make a status stale. At 10 % packet loss four in a
	// row are lost once in 10^4; three would be once in 10^3, every eight
	// minutes for a region.
	missedStatuses = 4

	// statusGrace is added for the jitter of the network and of the sender's
	// timer: the fourth status is missed when it is this late.
	statusGrace = 100 * time.Millisecond

	// StaleAfter is the age at which a status no longer says that its agent is
	// alive.
	StaleAfter = missedStatuses*regions.StatusEvery + statusGrace

	// failedProbes in a row mean that the endpoint can't be connected to, if its
	// status is missing too. One alone is a lost SYN.
	failedProbes = 2

	// shunProbes in a row send clients elsewhere although the status is fresh: a
	// gateway that hangs beside a gossip that lives. At 10 % packet loss a probe
	// fails by chance with up to 19 % (the SYN or its answer is lost, and what is
	// sent again after a second may come too late): two in a row do so every 14 s,
	// eight once in three days.
	shunProbes = 8

	// returnProbes in a row bring a lost region back: one answer of a
	// restarting gateway is not yet a region.
	returnProbes = 2

	// DefaultHold is how long a region is held after its first loss: long enough to see one
	// that is lost again at once, and less than it takes clients to come back anyway, whose
	// answers live for 20 s.
	DefaultHold = 15 * time.Second

	// longestHold ends the doubling of holds with each further loss, as route flap damping
	// has it (RFC 2439): a region that flaps costs its clients one failure, not one for each
	// time.
	longestHold = 10 * time.Minute

	// returnOver is for how long the clients of a region come back that was held. Its pods have
	// empty caches, and fewer they may be: what scales them has seen no load. Slow starts of proxies
	// take 30 s and more; the answers that clients have add up to 20 s to it.
	returnOver = 30 * time.Second

	// fadedConfidence is the capacity share of a region for which only one of two
	// witnesses speaks: what it said last is likely, but may be full or going.
	fadedConfidence regions.Permille = 500
)

// Judge gives each region of the snapshot its verdict, in order of ID, by two
// independent witnesses: the age of its status and this director's own probe.
//
//	status   probe     verdict
//	fresh    answers   ready
//	fresh    fails     degraded, with half the confidence, after eight with none
//	missed   answers   ready, with half the confidence
//	missed   fails     lost
//
// A probe answers if it ever did and has not failed twice in a row since; beside
// a fresh status it need not have been tried. A region that drains or leaves is
// judged so for as long as either witness says that it is there. One that was
// lost stays lost until two probes in a row were answered, and is held for a while then.
//
// One that is lost from here, or has nothing for failed probes, and that more than half of all directors
// have a second later, is not lost: then it is this director's way there that is. Where there are two,
// each believes itself, but gives up only so much by that: see [Inputs.spare].
//
// What an operator drains is draining, whatever the witnesses say.
func Judge(in Inputs, now time.Time) []Verdict {
	probes := make(map[regions.ID]Probe, len(in.Probes))
	for _, p := range in.Probes {
		probes[p.Region] = p
	}
	merged, orders := in.Snapshot.Regions(), override.Stand(in.Overrides, now)
	out := make([]Verdict, len(merged))
	for i := range merged {
		r := &merged[i]
		out[i] = judgeSince(in.Control.verdict(r.ID), r, probes[r.ID], now)
		out[i].confirm(in.Control.verdict(r.ID), &in, now)
	}
	in.spare(out, merged, now)
	for i := range out {
		v := &out[i]
		has, _ := in.have(v.Region, time.Time{})
		v.remember(in.Control.verdict(v.Region), now, in.Hold, has > 0)
		if o := orders.Drained(v.Region); o != nil {
			v.State, v.Reason = Draining, "drained "+o.By()
		}
	}
	if !slices.ContainsFunc(out, Verdict.usable) {
		for i := range out {
			out[i].Losses = 0 // who has lost all regions was itself lost, or can't spare any
		}
	}
	return out
}

// judgeSince is the judgement by this director's own witnesses, given the one before, if there is one.
func judgeSince(old *Verdict, r *regions.Region, probe Probe, now time.Time) Verdict {
	v := judgeRegion(r, probe, now)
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

// usable reports whether clients can be sent there.
func (v Verdict) usable() bool { return v.State == Ready || v.State == Degraded }

// untried reports whether neither witness has said anything yet.
func untried(r *regions.Region, probe Probe, now time.Time) bool {
	return now.Sub(r.Heard) >= StaleAfter && !probe.Ever && probe.Failed < failedProbes
}

func judgeRegion(r *regions.Region, probe Probe, now time.Time) Verdict {
	fresh := now.Sub(r.Heard) < StaleAfter
	failed := probe.Failed >= failedProbes
	answers := probe.Ever && !failed
	v := Verdict{Region: r.ID, Confidence: regions.Whole}
	switch {
	case !fresh && !answers:
		v.State, v.Confidence = Lost, 0
		v.Reason = fmt.Sprintf("no status, endpoint failed %d probes in a row", probe.Failed)
	case r.Draining:
		v.State, v.Reason = Draining, "drained by an operator"
	case r.Stopping:
		v.State, v.Reason = Leaving, "its agents are shutting down"
	case fresh && !failed:
		v.State, v.Reason = Ready, "status fresh, endpoint answers"
	case fresh:
		v.State, v.Confidence = Degraded, fadedConfidence
		if probe.Failed >= shunProbes || !probe.Ever {
			v.Confidence = 0 // its status may be a recording, or its endpoint not be there yet
		}
		v.Reason = fmt.Sprintf("status fresh, endpoint failed %d probes in a row", probe.Failed)
	default:
		v.State, v.Confidence = Ready, fadedConfidence
		v.Reason = "no status, endpoint answers"
	}
	return v
}

// JudgeRelayed is the judgement of who neither hears the regions directly nor
// probes them, as a gateway hears of other regions by push/pull: those heard of
// within the given time are ready with half the confidence, all others lost.
func JudgeRelayed(s regions.Snapshot, now time.Time, within time.Duration) []Verdict {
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
			v.State, v.Confidence, v.Reason = Ready, fadedConfidence, "status relayed by other members"
		}
		out = append(out, v)
	}
	return out
}
