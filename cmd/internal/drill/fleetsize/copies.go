package fleetsize

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
	"github.com/rhumb-lb/rhumb/simulations"
)

// usesOf returns everything that d's clients use, each with the regions in service that can serve it. For a model that has
// load in the drill, the regions come from the drill itself and not from the recording, so that an operator can try the
// model in another region by editing the file.
func usesOf(d *simulations.Drill) (all []requirements.Use) {
	if d.Recorded != nil {
		for _, u := range d.Recorded.Uses {
			u.Regions = slices.DeleteFunc(slices.Clone(u.Regions), func(name string) bool {
				return slices.ContainsFunc(d.World.Regions, func(r simulations.Region) bool { return string(r.Name) == name && r.Drained })
			})
			all = append(all, requirements.Use(u))
		}
	}
	for _, l := range d.Load {
		name := string(l.Model)
		at := slices.IndexFunc(all, func(u requirements.Use) bool { return u.Name == name })
		if at < 0 {
			at = len(all)
			all = append(all, requirements.Use{Name: name, What: "the model " + mark.Name(name), Model: name})
		}
		all[at].Regions = nil
		for _, r := range d.World.Regions {
			if !r.Drained && slices.ContainsFunc(r.Models, func(m simulations.Model) bool { return m.Name == l.Model && m.Pods > 0 }) {
				all[at].Regions = append(all[at].Regions, string(r.Name))
			}
		}
	}
	return all
}

// CheckAccepted returns an error if d.Accept, the list of single copies whose loss the operator accepts, has a name that
// the drill's clients do not use. It skips the names of API keys, which only a game day uses.
func CheckAccepted(d *simulations.Drill) error {
	var acceptable []string
	all := usesOf(d)
	for _, u := range all {
		if len(u.Regions) < 2 || !isLoaded(d, u.Model) {
			acceptable = append(acceptable, u.Name)
		}
	}
	for _, name := range d.Accept {
		isForGameDay := strings.HasPrefix(name, drillverdict.KeyPrefix)
		if !isForGameDay && !slices.ContainsFunc(all, func(u requirements.Use) bool { return u.Name == name }) {
			return fmt.Errorf("accept: the drill has no single copy %q; correct or remove the name (the drill has: %s)", name, cmp.Or(strings.Join(acceptable, ", "), "none"))
		}
	}
	return nil
}

func isLoaded(d *simulations.Drill, model string) bool {
	return slices.ContainsFunc(d.Load, func(l simulations.Load) bool { return string(l.Model) == model })
}

// addCopies completes the given answer with every single copy in d, whichever region the drill loses, and with the recorded
// traffic that the drill does not simulate. Unless the operator has accepted them, a single copy makes the verdict fail,
// and missing traffic makes it unproven.
func addCopies(to *drillverdict.Answer, d *simulations.Drill) {
	var open []string
	for _, u := range usesOf(d) {
		isAccepted := slices.Contains(d.Accept, u.Name)
		isLeftOut := len(u.Regions) == 0 || u.Name == u.Model && !isLoaded(d, u.Model)
		switch {
		case len(u.Regions) == 1:
			to.SingleCopies = append(to.SingleCopies, drillverdict.SingleCopy{Name: u.Name, What: u.What, Model: u.Model, Region: u.Regions[0], Accepted: isAccepted})
			if !isAccepted {
				worsen(to, u.Model, drillverdict.Fails, regionloss.OnlyIn(&u))
			}
		case !isLeftOut:
			continue
		case isAccepted:
			to.Assumptions = append(to.Assumptions, u.What+" is left out, as the operator has accepted")
		case len(u.Regions) == 0:
			worsen(to, u.Model, drillverdict.Unproven, "clients used "+u.What+", which no region in service has now")
		default:
			worsen(to, u.Model, drillverdict.Unproven, "clients used "+u.What+", but the drill has no load for it")
		}
		if !isAccepted {
			open = append(open, drillverdict.AcceptFlag(u.Name))
		}
	}
	if len(open) > 0 {
		to.Advice = slices.Insert(to.Advice, 0, drillverdict.Advice{Text: "Serve everything that clients use in two regions, and export again. " +
			"To accept the risk and judge the rest, run this drill with " + strings.Join(slices.Compact(open), " ") + "."})
	}
	if d.Recorded != nil && len(d.Recorded.LeftOut) > 0 {
		to.Verdict = drillverdict.Worse(to.Verdict, drillverdict.Unproven)
		to.Reasons = append(to.Reasons, d.Recorded.LeftOut...)
	}
	if !slices.ContainsFunc(to.Models, func(m drillverdict.Model) bool { return m.Verdict != drillverdict.Accepted }) {
		to.Verdict = drillverdict.Unproven
		to.Reasons = append(to.Reasons, "every model is an accepted single copy, so nothing was judged")
	}
}

// worsen lowers the verdicts of the named model and of the whole answer to verdict, unless they are already as bad, and
// records reason. It adds the model to the answer if necessary.
func worsen(to *drillverdict.Answer, model string, verdict drillverdict.Verdict, reason string) {
	at := slices.IndexFunc(to.Models, func(m drillverdict.Model) bool { return m.Name == model })
	if at < 0 {
		to.Add(drillverdict.Model{Name: model, Verdict: verdict, Pods: []drillverdict.Pods{}}, reason)
		return
	}
	if m := &to.Models[at]; drillverdict.Worse(m.Verdict, verdict) != m.Verdict {
		m.Verdict = verdict
		m.Reason = reason
	}
	to.Verdict = drillverdict.Worse(to.Verdict, verdict)
	if !slices.Contains(to.Reasons, reason) {
		to.Reasons = append(to.Reasons, reason)
	}
}
