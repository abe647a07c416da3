package report

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
)

// faultPhrases describes each kind of fault. [faultText] fills in the braces.
var faultPhrases = map[simulations.Do]string{
	simulations.LoseRegion:   "Loss of {target}",
	simulations.HideRegion:   "Network outage in {target}",
	simulations.Crash:        "Crash of {pods}",
	simulations.CrashLoop:    "Crash of {pods} every {every}",
	simulations.Hang:         "Suspension of {pods}",
	simulations.Slow:         "Slowdown of {pods} by a factor of {by}",
	simulations.Fail:         "Errors for {share} of the requests to {pods}",
	simulations.Stall:        "No output from {pods}",
	simulations.Invalid:      "An invalid request{model} to {target} every {every}",
	simulations.Fatal:        "A request{model} to {target} that kills each pod that runs it",
	simulations.Preempt:      "Termination of {pods} with a notice of {grace}",
	simulations.Rollout:      "Replacement of {pods}, one every {every}",
	simulations.Drain:        "Drain of {target}",
	simulations.Weight:       "Weight of {target} set to {share}",
	simulations.Freeze:       "Freeze of the traffic plan",
	simulations.Scale:        "Pods{model} in {target} scaled to {to}",
	simulations.Surge:        "Load{model}{near} multiplied by {by}",
	simulations.Partition:    "No connection between {target} and {to}",
	simulations.Silence:      "No status messages to or from {target}",
	simulations.Weather:      "Packet loss of {loss} and added delay of {delay} for {target}",
	simulations.Link:         "Link from {target} to {peer} with {rate} and packet loss of {loss}",
	simulations.LoseDirector: "Loss of the director {target}",
	simulations.LoseResolver: "Loss of the DNS resolvers of group {resolver}",
	simulations.Skew:         "Clock of {target} shifted by {shift}",
	simulations.PoisonRTT:    "Round-trip times misreported by {target}, by a factor of {by}",
	simulations.Lie:          "Capacity{model} misreported by {target}, by a factor of {by}",
	simulations.BadConfig:    "An invalid configuration for {target}",
	simulations.Late:         "Messages of {target} delayed by {delay}",
	simulations.Upgrade:      "Rolling restart of {target}",
}

// faultText describes a fault without its time.
func faultText(f *simulations.Fault) string {
	target := cmp.Or(string(f.Region), f.Director, "all regions")
	model := optional(" for ", string(f.Model))
	pods := fmt.Sprintf("%d pods", f.Pods)
	switch f.Pods {
	case 0:
		pods = "all pods"
	case 1:
		pods = "1 pod"
	}
	rate := "no limit on its rate"
	if f.Mbit > 0 {
		rate = fmt.Sprintf("%g Mbit/s", f.Mbit)
	}
	share := func(p core.Permille) string { return fmt.Sprintf("%g%%", float64(p)/10) }
	return strings.NewReplacer(
		"{target}", target,
		"{model}", model,
		"{pods}", pods+model+" in "+target,
		"{near}", optional(" near ", f.Near),
		"{to}", f.To,
		"{peer}", cmp.Or(f.To, "all regions"),
		"{rate}", rate,
		"{resolver}", fmt.Sprint(f.Resolver),
		"{by}", fmt.Sprint(f.By),
		"{share}", share(f.Share),
		"{loss}", share(f.Loss),
		"{delay}", f.Delay.String(),
		"{shift}", f.Shift.String(),
		"{every}", f.Every.String(),
		"{grace}", f.Grace.String(),
	).Replace(faultPhrases[f.Do])
}

// optional returns the name after its prefix, or "" if there is no name.
func optional(prefix, name string) string {
	if name == "" {
		return ""
	}
	return prefix + name
}

// eventText puts the start or end of a fault into words. Other events are in words already.
func eventText(d *simulations.Drill, what string) string {
	for _, f := range d.Timeline {
		switch what {
		case f.String():
			return faultText(&f)
		case "end of " + f.String():
			return "Ended: " + faultText(&f)
		}
	}
	return what
}

// span is the interval of a fault, in seconds.
type span struct {
	From float64 `json:"from"`
	To   float64 `json:"to"`
	What string  `json:"what"`
}

// spans returns the interval of each fault in the timeline.
func spans(d *simulations.Drill) []span {
	all := []span{}
	for _, f := range d.Timeline {
		end := f.At + cmp.Or(f.For, d.For-f.At)
		all = append(all, span{f.At.Seconds(), end.Seconds(), faultText(&f)})
	}
	return all
}
