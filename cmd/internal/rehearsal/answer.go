package rehearsal

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/answer"
	"github.com/rhumb-lb/rhumb/internal/records"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/gameday"
)

// nearPeak is the share of the peak from which a game day speaks for it. The busiest minute is above its hour's mean by chance.
const nearPeak = 0.9

// answer says what the game day has shown. The caller names the fleet and the method.
func (w *watcher) answer(result *simulations.Result, stopped error) *answer.Answer {
	out := &answer.Answer{Verdict: answer.Survives, Event: answer.EventOf(w.drill), Date: w.began, Assumptions: []string{
		"a drain is gentler than an outage, which also cuts running requests and fails new ones until clients have moved",
		"gateways measured the clients' times, without DNS and the network before them",
		"batch work and a key's own errors, such as invalid requests or those over its limit, are not counted",
	}}
	if slices.ContainsFunc(w.feeds, func(f feed) bool { return f.hasGaps }) {
		out.Assumptions = append(out.Assumptions,
			fmt.Sprintf("only about %d requests a second were read from each region, so counts and the load are too low", records.MaxListed))
	}
	if len(w.guard.keys.served) == 0 {
		out.Verdict = answer.Unproven
		out.Reasons = append(out.Reasons, "no real client was served, so the fleet's capacity was not tested")
	}
	if stopped != nil {
		out.Reasons = append(out.Reasons, stopped.Error())
	}
	if w.provesFailure(stopped) {
		out.Verdict = answer.Fails
	}
	models := w.models()
	for _, m := range models {
		verdict, reason := judge(&m, result, stopped)
		m.Verdict = verdict
		if len(models) == 1 { // with several, only the reason for a stop says which it concerns
			m.Verdict = answer.Worse(verdict, out.Verdict)
		}
		out.Add(m, reason...)
	}
	return out
}

// provesFailure reports whether the reason for a stop is the fleet's, and arose with an override.
func (w *watcher) provesFailure(stopped error) bool {
	isHarm := errors.Is(stopped, errHarm) || errors.Is(stopped, gameday.ErrAborted) || errors.Is(stopped, ErrOverload)
	return isHarm && w.ended >= start(w.drill)
}

func judge(m *answer.Model, result *simulations.Result, stopped error) (answer.Verdict, []string) {
	isBroken := func(c simulations.Check) bool {
		concerns := c.Model == "" || string(c.Model) == m.Name
		return concerns && !c.Held && c.Note == ""
	}
	switch missed := answer.Missed(result, m.Name); {
	case stopped != nil:
		return answer.Unproven, nil
	case slices.ContainsFunc(result.Checks, isBroken):
		return answer.Fails, []string{missed}
	case missed != "":
		return answer.Unproven, []string{missed}
	case m.Rate < nearPeak*m.PeakRate:
		return answer.Unproven, []string{fmt.Sprintf("%s met its bounds, but at only %.0f%% of its peak; repeat the game day at a busier time", m.Name, 100*m.Rate/m.PeakRate)}
	default:
		return answer.Survives, nil
	}
}

// models describes the models that expectations name, or else all as one.
func (w *watcher) models() (out []answer.Model) {
	var names []regions.ModelName
	for name := range w.tally.traffic {
		if name != "" || len(w.tally.traffic) == 1 {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	to := min(w.ended, w.drill.For).Truncate(time.Second)
	from := start(w.drill).Truncate(time.Second) + w.tally.ramp.Truncate(time.Second)
	if to < from+harmWindow { // it stopped early
		from = min(to, time.Second)
	}
	for _, name := range names {
		peak := w.drill.Recorded.PeakOf(string(name))
		requests, _ := sum(w.tally.traffic[name], from, to, 0)
		out = append(out, answer.Model{
			Name: nameOf(name), Rate: requests / max(1, (to-from).Seconds()), PeakRate: peak.Rate, PeakDate: peak.Date,
			Bound: answer.BoundOf(w.drill, string(name)), Pods: w.pods(name),
		})
	}
	return out
}

// pods returns a model's pods at the start. Those of all models are known only where there is one, as several may share them.
func (w *watcher) pods(model regions.ModelName) (out []answer.Pods) {
	for _, r := range w.regions {
		for _, m := range r.Models {
			if isOnly := model == "" && len(r.Models) == 1; isOnly || m.Name == string(model) {
				out = append(out, answer.Pods{Region: r.ID, Present: m.Pods})
			}
		}
	}
	return out
}
