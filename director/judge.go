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
		v = Verdict{Region: r.ID, Reason: "heard of by others only, and not yet probed"}
	default:
		v = *old
		v.Reason = "silent and not yet probed, held as it was"
	}
	if old != nil && old.State == Lost && v.State < Leaving && probe.Answered < returnProbes {
		v = Verdict{Region: r.ID, State: Lost, Reason: "was lost, not yet answering steadily"}
	}
	return v
}

// confirmed is how much later than this director others must have said that they have a region
// which it has lost: who loses it, too, does so within 0.7 s, and tells at once.
const confirmed = time.Second

// out reports whether clients are sent elsewhere because of what this director sees itself.
func (v *Verdict) out() bool { return v.State == Lost || v.State == Degraded && v.Confidence == 0 }

// confirm asks the others about a region that this director gives up. Meanwhile it is lost: to
// wait for them would cost clients a second each time that it is.
func (v *Verdict) confirm(old *Verdict, in *Inputs, now time.Time) {
	if !v.out() {
		return
	}
	v.Gone, v.Left = now, now
	if old != nil && !old.Gone.IsZero() {
		v.Gone = old.Gone
	}
	if old != nil && !old.Left.IsZero() {
		v.Left = old.Left
	}
	if has, _ := in.have(v.Region, v.Gone.Add(confirmed)); 2*has > len(in.Others)+1 {
		v.told(fmt.Sprintf(", but %d of %d other directors have it", has, len(in.Others)))
	}
}

// told has the word of others keep a region in that this director gives up.
func (v *Verdict) told(reason string) {
	from := "lost from here"
	if v.State != Lost {
		from = "can't be connected to from here"
	}
	*v = Verdict{Region: v.Region, State: Degraded, Confidence: fadedConfidence, Gone: v.Gone, Told: true, Reason: from + reason}
}

const (
	// passedOn is for how long a status counts as word of a region that came by way of others. They
	// pass one on each 10 s, and it is up to 13 s old by then.
	passedOn = 25 * time.Second

	// spareOver is within which time a director gives up no more than a third of all slots by its own
	// sight alone. What scales pods takes a minute or so to have more of them where clients go, and
	// whoever looks after the directors has as long to see what is wrong before it is half.
	spareOver = time.Minute
)

// spare keeps in what a director gives up by its own sight alone, while others have it: all of that
// while more than half of all slots are out, and what makes it more than a third within [spareOver].
// Then it is likelier that the director's own way is lost than that so much of the fleet is, and what
// is left would be overrun. One region may always go within that time, which is more than a third where
// there are two. What nobody else has is lost, however much it is.
func (in *Inputs) spare(all []Verdict, merged []regions.Region, now time.Time) {
	var gone, slots int64
	var alone []int
	have, by := make([]int64, len(all)), make([]string, len(all))
	for i := range all {
		for _, m := range merged[i].Models {
			have[i] += int64(min(m.Slots, regions.Slots(maxSequences)))
		}
		if slots += have[i]; !all[i].out() {
			continue
		}
		gone += have[i]
		if by[i] = in.witness(&all[i], &merged[i], now); by[i] != "" {
			alone = append(alone, i)
		}
	}
	slices.SortStableFunc(alone, func(i, j int) int { return all[i].Left.Compare(all[j].Left) })
	var late int64
	for _, i := range alone {
		switch {
		case 2*gone > slots:
			all[i].told(" with most of the fleet, but " + by[i])
		case now.Sub(all[i].Left) >= spareOver:
		case late > 0 && 3*(late+have[i]) > slots:
			all[i].told(" with more than a third of the fleet within a minute, but " + by[i])
		default:
			late += have[i]
		}
	}
}

// witness says who still has a region that this director gives up. It is empty if nobody has, if more
// than half of several directors have not, or if the region itself has said that it is going.
func (in *Inputs) witness(v *Verdict, r *regions.Region, now time.Time) string {
	since, old := v.Gone.Add(confirmed), in.Control.verdict(v.Region)
	has, not := in.have(v.Region, since)
	// What speaks to this director itself all the time, and does not answer, is only starting.
	passed := now.Sub(r.Heard) >= StaleAfter || old != nil && old.Told
	switch {
	case r.Draining || r.Stopping || not > 0 && not+1 > has:
		return ""
	case has > 0:
		return "another director has it"
	case passed && r.Heard.After(since) && now.Sub(r.Heard) < passedOn:
		return "other members hear of it"
	default:
		return ""
	}
}

// have is how many other directors have said since some time that they have a region, and how many
// that they have others only.
func (in *Inputs) have(r regions.ID, since time.Time) (has, not int) {
	for i := range in.Others {
		switch x := &in.Others[i]; {
		case x.Heard.Before(since) || len(x.Has) == 0: // who has none is itself lost
		case slices.Contains(x.Has, r):
			has++
		default:
			not++
		}
	}
	return has, not
}

// usable reports whether clients can be sent there.
func (v Verdict) usable() bool { return v.State == Ready || v.State == Degraded }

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
		v.Reason += ", held after being lost"
	case since < held+returnOver:
		v.Aside = min(regions.Whole-1, regions.Whole-regions.Permille(mulDiv(int64(since-held), int64(regions.Whole), int64(returnOver))))
		v.Reason += ", its clients come back by and by after it was lost"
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
		v.State, v.Reason = Draining, "an operator drains the region"
	case r.Stopping:
		v.State, v.Reason = Leaving, "its agents are ending"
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
		v := Verdict{Region: r.ID, State: Lost, Reason: "not heard of lately"}
		switch {
		case now.Sub(r.Heard) >= within:
		case r.Draining:
			v.State, v.Reason = Draining, "an operator drains the region"
		case r.Stopping:
			v.State, v.Reason = Leaving, "its agents are ending"
		default:
			v.State, v.Confidence, v.Reason = Ready, fadedConfidence, "heard of by relay"
		}
		out = append(out, v)
	}
	return out
}
