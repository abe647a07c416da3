package rehearsal

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/requestrecords"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/gameday"
)

// nearPeak is the share of the peak from which a game day speaks for it. The busiest minute is above its hour's mean by chance.
const nearPeak = 0.9

// answer says what the game day has shown, given the overrides that were applied. The caller names the fleet.
func (w *watcher) answer(result *simulations.Result, applied []gameday.Order, operator string, stopped error) *drillverdict.Answer {
	used, unused := w.singleCopies()
	out := &drillverdict.Answer{Verdict: drillverdict.Survives, Event: drillverdict.EventOf(w.drill), Date: w.began, SingleCopies: used}
	if stopped != nil {
		out.Reasons = append(out.Reasons, stopped.Error())
		out.Advice = append(out.Advice, adviseOnStop(stopped))
	}
	if open := unaccepted(used, ""); len(open) > 0 {
		out.Advice = append(out.Advice, adviseOnCopies(open))
	}
	models := w.models(used)
	if !slices.ContainsFunc(applied, func(o gameday.Order) bool { return o.Do == simulations.Drain }) {
		w.claimNothing(out, models, applied)
		return out
	}
	out.Method = fmt.Sprintf("Tried on the real fleet by %s.", operator)
	out.Assumptions = w.assumptions(unused)
	for _, name := range models {
		m := w.describe(name)
		m.Rate = w.rate(name)
		m.Verdict, m.Reason = w.judge(name, &m, result, used, stopped)
		out.Add(m)
		needsReason := m.Verdict == drillverdict.Fails || m.Verdict == drillverdict.Unproven
		if needsReason && stopped == nil && !slices.Contains(out.Reasons, m.Reason) {
			out.Reasons = append(out.Reasons, m.Reason)
		}
	}
	for _, gap := range w.gaps(result, out.Verdict) {
		out.Verdict = drillverdict.Worse(out.Verdict, drillverdict.Unproven)
		out.Reasons = append(out.Reasons, gap)
	}
	if isHarm(stopped) {
		out.Verdict = drillverdict.Fails
	}
	return out
}

// claimNothing completes the answer of a game day that drained no region.
func (w *watcher) claimNothing(out *drillverdict.Answer, models []string, applied []gameday.Order) {
	out.Method = "No region was drained, so this run has no result."
	if len(applied) > 0 {
		out.Method += fmt.Sprintf(" Its last override was %s.", applied[len(applied)-1])
	}
	if len(w.tally.drains) == 0 {
		out.Advice = append(out.Advice, drillverdict.Advice{Text: "Add a drain to the drill's timeline to test the fleet without a region."})
	}
	for _, name := range models {
		m := w.describe(name)
		m.Verdict = drillverdict.Unproven
		m.Reason = strings.Join(slices.Concat([]string{"no region was drained"}, out.Reasons), "; ")
		out.Add(m)
	}
}

func (w *watcher) assumptions(unused []drillverdict.SingleCopy) []string {
	out := []string{
		"a drain is gentler than an outage, which also cuts running requests and fails new ones until clients have moved",
		"gateways measured the clients' times, without DNS and the network before them",
		"batch work and a key's own errors, such as invalid requests or those over its limit, are not counted",
	}
	if slices.ContainsFunc(w.feeds, func(f feed) bool { return f.hasGaps }) {
		out = append(out, fmt.Sprintf("only about %d requests a second were read from each region, so counts and the load are too low", requestrecords.MaxListed))
	}
	if len(unused) > 0 {
		out = append(out, "last copies that no client was seen to need do not count: "+onlyIn(unused))
	}
	return out
}

// gaps says what keeps the fleet unproven, beyond the verdict of its models.
func (w *watcher) gaps(result *simulations.Result, verdict drillverdict.Verdict) (out []string) {
	out = slices.Clone(w.recorded().LeftOut)
	for _, u := range w.recorded().Uses {
		isJudged := isExpected(w.drill, u.Model) || isExpected(w.drill, "")
		isLeftOut := !isJudged || len(u.Regions) == 0
		if isLeftOut && !slices.Contains(w.drill.Accept, u.Name) {
			out = append(out, "clients used "+u.What+", which the drill does not judge")
		}
	}
	if verdict == drillverdict.Survives && !result.Held() { // which accepted models do not report
		out = append(out, "not all of the drill's checks could be confirmed")
	}
	return out
}

// isHarm reports whether the reason for a stop is that clients or probes suffered.
func isHarm(stopped error) bool {
	return errors.Is(stopped, errHarm) || errors.Is(stopped, gameday.ErrAborted)
}

func adviseOnStop(stopped error) drillverdict.Advice {
	if errors.Is(stopped, errOverload) {
		return drillverdict.Advice{Text: "Add pods in the other regions, and repeat the game day. Run an exported drill with --size to find their number."}
	}
	return drillverdict.Advice{Text: "Remove the cause of the stop, and repeat the game day.", Commands: []string{"rhumb status"}}
}

// judge returns a model's verdict and its reason. The empty name stands for all models.
func (w *watcher) judge(name string, m *drillverdict.Model, result *simulations.Result, copies []drillverdict.SingleCopy, stopped error) (drillverdict.Verdict, string) {
	isBroken := func(c simulations.Check) bool {
		concerns := c.Model == "" || string(c.Model) == name
		return concerns && !c.Held && c.Note == ""
	}
	_, isMeasured := w.tally.arrivals[core.ModelName(name)]
	isHarmed := name == "" || name == string(w.guard.victim)
	open := unaccepted(copies, name)
	whole := slices.IndexFunc(copies, func(c drillverdict.SingleCopy) bool { return c.Name == name })
	switch missed := drillverdict.Missed(result, m.Name); {
	case isHarm(stopped) && isHarmed:
		return drillverdict.Fails, stopped.Error()
	case stopped != nil:
		return drillverdict.Unproven, "the game day stopped early"
	case isMeasured && slices.ContainsFunc(result.Checks, isBroken):
		return drillverdict.Fails, missed
	case len(open) > 0:
		return drillverdict.Unproven, onlyIn(open) + ". An outage there would cut off that traffic, which a drain cannot test"
	case whole >= 0:
		return drillverdict.Accepted, onlyIn(copies[whole:whole+1]) + ", which is accepted and was not tested"
	case len(w.guard.keys.served) == 0:
		return drillverdict.Unproven, "no real client was served, so the fleet's capacity was not tested"
	case missed != "":
		return drillverdict.Unproven, missed
	case m.Rate < nearPeak*m.PeakRate:
		return drillverdict.Unproven, fmt.Sprintf("%s met its bounds, but at only %.0f%% of its peak; repeat the game day at a busier time", mark.Name(m.Name), 100*m.Rate/m.PeakRate)
	default:
		return drillverdict.Survives, "its clients' requests met the drill's expectations during the drain"
	}
}

// models returns the models that expectations name, or else the empty name for all, and those that a single copy decides.
func (w *watcher) models(copies []drillverdict.SingleCopy) (out []string) {
	for name := range w.tally.arrivals {
		if name != "" || len(w.tally.arrivals) == 1 {
			out = append(out, string(name))
		}
	}
	for _, c := range copies {
		if !c.Accepted || c.Name == c.Model {
			out = append(out, c.Model)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

func (w *watcher) describe(name string) drillverdict.Model {
	model := core.ModelName(name)
	peak := w.drill.Recorded.PeakOf(name)
	for i := range w.peaks {
		if m := &w.peaks[i]; name == "" || m.Name == name {
			peak.Rate += m.Peak.Rate
		}
	}
	return drillverdict.Model{Name: nameOf(model), PeakRate: peak.Rate, PeakDate: peak.Date, Bound: drillverdict.BoundOf(w.drill, name), Pods: w.pods(model)}
}

// rate returns a model's requests per second under the overrides, or 0 if no expectation names it.
func (w *watcher) rate(name string) float64 {
	to := min(w.ended, w.drill.For).Truncate(time.Second)
	from := start(w.drill).Truncate(time.Second) + rampOf(w.drill).Truncate(time.Second)
	if to < from+harmWindow { // it stopped early
		from = min(to, time.Second)
	}
	return w.tally.requests(core.ModelName(name), from, to) / max(1, (to-from).Seconds())
}

// pods returns a model's pods at the start. Those of all models are known only where there is one, as several may share them.
func (w *watcher) pods(model core.ModelName) (out []drillverdict.Pods) {
	for _, r := range w.regions {
		for _, m := range r.Models {
			if isOnly := model == "" && len(r.Models) == 1; isOnly || m.Name == string(model) {
				out = append(out, drillverdict.Pods{Region: r.ID, Present: m.Pods})
			}
		}
	}
	return out
}
