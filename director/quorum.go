package director

import (
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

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
		v.told(fmt.Sprintf(", but %d of %d other directors reach it", has, len(in.Others)))
	}
}

// told has the word of others keep a region in that this director gives up.
func (v *Verdict) told(reason string) {
	from := "lost from here"
	if v.State != Lost {
		from = "unreachable from here"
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
		return "another director reaches it"
	case passed && r.Heard.After(since) && now.Sub(r.Heard) < passedOn:
		return "other members still receive its status"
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
