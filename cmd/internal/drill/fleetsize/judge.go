package fleetsize

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
	"github.com/rhumb-lb/rhumb/internal/sizing/requirements"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/report"
)

const worstLoss = "the worst loss of one region"

var verdicts = [...]drillverdict.Verdict{regionloss.Yes: drillverdict.Survives, regionloss.Unproven: drillverdict.Unproven, regionloss.No: drillverdict.Fails}

func newAnswer(d *simulations.Drill, event string, now time.Time) *drillverdict.Answer {
	a := &drillverdict.Answer{Verdict: drillverdict.Survives, Event: event, Date: now, Fleet: d.Name, Method: "Simulated with the pods and the load that the drill states."}
	if r := d.Recorded; r != nil {
		a.Fleet = r.Fleet
		a.Method = fmt.Sprintf("Simulated from the fleet's own traffic and pods, as exported on %s.", r.Date)
		a.Assumptions = slices.Clone(r.Assumptions)
	}
	return a
}

// Judge returns the verdict on d as it is written, with its own pods and timeline. runs holds the results of simulating d.
// Judge returns an error if a load of d is invalid, or if one of the further simulations that Judge needs cannot be
// completed.
func (s *Sizer) Judge(ctx context.Context, d *simulations.Drill, runs []report.Run, now time.Time) (*drillverdict.Answer, error) {
	all, err := modelsOf(d)
	if err != nil {
		return nil, err
	}
	out := newAnswer(d, drillverdict.EventOf(d), now)
	lost := lastingLoss(d)
	for _, m := range all {
		f, err := s.findIn(ctx, m, runs, lost)
		if err == nil {
			err = s.conclude(ctx, out, m, f)
		}
		if err != nil {
			return nil, err
		}
	}
	if lost == noRegion || d.Recorded == nil {
		return out, nil
	}
	if out.Verdict == drillverdict.Fails {
		out.Advice = append(out.Advice, drillverdict.Advice{Text: "Run this drill with --size to find the pods that each region needs."})
	}
	out.Differences = append(out.Differences, fmt.Sprintf("This run loses only %s. What if and --size try every region.", mark.Name(d.World.Regions[lost].Name)))
	if len(d.Recorded.Uses)+len(d.Recorded.LeftOut)+len(d.Accept) > 0 { // an export by release 0.6.0 covers only its one loss
		failedBefore := out.Verdict == drillverdict.Fails
		addCopies(out, d)
		if out.Verdict == drillverdict.Fails && !failedBefore {
			out.Event = worstLoss
		}
	}
	return out, nil
}

// findIn returns what runs, the simulations of the whole drill, show about the model m. lost is the region that the drill
// loses for good, or noRegion. Those runs do not divide the load by its uses, so if the model has several uses, findIn
// simulates the loss again with a divided load.
func (s *Sizer) findIn(ctx context.Context, m *model, runs []report.Run, lost int) (f finding, err error) {
	f.lost = lost
	if slices.Equal(m.serving, []int{lost}) {
		return f, nil
	}
	if lost != noRegion && len(m.uses) > 1 {
		if runs, err = s.run(ctx, m.losing(m.present, lost), s.Options.Seeds); err != nil {
			return f, err
		}
	}
	for _, r := range runs {
		if r.Result.Policy == report.Rhumb {
			f.missed = cmp.Or(f.missed, drillverdict.Missed(r.Result, string(m.name)))
		}
	}
	f.held = m.shareHeld(runs)
	return f, nil
}

// shareHeld returns the share of the runs in which the model met the drill's expectations.
func (m *model) shareHeld(runs []report.Run) float64 {
	var held, all float64
	for _, r := range runs {
		if r.Result.Policy != report.Rhumb {
			continue
		}
		all++
		if drillverdict.Missed(r.Result, string(m.name)) == "" {
			held++
		}
	}
	return held / max(1, all)
}

// isClose reports whether a miss may be chance. A loss that misses the objective in most runs is a failure.
func (f finding) isClose() bool { return f.missed != "" && 2*f.held >= 1 }

// lastingLoss returns the index of the region that d loses for good, if that loss is the drill's only fault and no region
// has an autoscaler. Otherwise it returns noRegion. Only such a loss leaves a fixed set of pods, to which the capacity check
// applies.
func lastingLoss(d *simulations.Drill) int {
	scales := slices.ContainsFunc(d.World.Regions, func(r simulations.Region) bool { return r.Autoscale != nil })
	if scales || len(d.Timeline) != 1 || !isLoss(d.Timeline[0]) || d.Timeline[0].For > 0 {
		return noRegion
	}
	return slices.IndexFunc(d.World.Regions, func(r simulations.Region) bool { return r.Name == d.Timeline[0].Region })
}

// conclude adds a verdict on the model m to the given answer, with reasons and advice. It combines the capacity check with
// f, which says whether the model's runs held and which pods the model needs. It also simulates the recorded peak to measure
// the simulator's error, and fails only if that simulation cannot be completed.
func (s *Sizer) conclude(ctx context.Context, to *drillverdict.Answer, m *model, f finding) (err error) {
	out := drillverdict.Model{
		Name: string(m.name), Rate: m.rate, PeakRate: m.peak.Rate, PeakDate: m.peak.Date, Bound: drillverdict.BoundOf(&m.drill, string(m.name)),
		Recorded: drillverdict.Latency{P50: m.peak.P50.Seconds(), P99: m.peak.P99.Seconds()},
	}
	if out.Simulated, err = s.replayPeak(ctx, m); err != nil {
		return err
	}
	if out.Simulated.P50 == 0 {
		to.Assumptions = append(to.Assumptions, fmt.Sprintf("the simulator's error for %s is unknown, because the drill has no peak to replay", mark.Name(m.name)))
	}
	c := m.caseOf(m.present, f.lost)
	if f.lost == noRegion { // the pods may change during the drill, so skip the capacity check and use only the simulation
		c.Rate = 0
		c.Contexts = 0
	}
	m.addEvidence(c, f, out.Recorded.P50, out.Simulated.P50)
	verdict := regionloss.Judge(c)
	out.Verdict = verdicts[verdict.Outcome]
	out.CacheFill = verdict.CacheFill
	for _, r := range m.serving {
		p := drillverdict.Pods{Region: m.regionName(r), Present: m.present[r], Unproven: len(c.Guesses)+len(m.peak.Unproven) > 0}
		if f.needed != nil {
			p.Needed = f.needed[r]
		}
		out.Pods = append(out.Pods, p)
	}
	switch {
	case slices.Equal(m.serving, []int{f.lost}) && verdict.Outcome != regionloss.No:
		out.Verdict = drillverdict.Accepted
		out.Reason = fmt.Sprintf("%s runs only in %s, and its loss is accepted", mark.Name(m.name), mark.Name(c.Lost[0]))
		to.Add(out)
	case verdict.Outcome == regionloss.Yes:
		out.Reason = verdict.Reasons[0]
		to.Add(out)
	default:
		to.Add(out, verdict.Reasons...)
	}
	if verdict.Load.Outcome == regionloss.Unproven && len(c.Regions) > 0 {
		for _, step := range m.howToProve(f, verdict.LacksCacheProof) {
			if !slices.ContainsFunc(to.Advice, func(a drillverdict.Advice) bool { return a.Text == step.Text }) {
				to.Advice = append(to.Advice, step)
			}
		}
	}
	to.Differences = append(to.Differences, m.differences(f, &verdict)...)
	return nil
}

// addEvidence adds to c, the input of the capacity check, what the simulations summarized in f show, and any reason why the
// real fleet may behave differently. recorded and simulated are the median latencies, in seconds, of the real peak and of
// its simulation. If they are far apart in a way that could reverse the result, the result counts as unproven.
func (m *model) addEvidence(c *regionloss.Case, f finding, recorded, simulated float64) {
	add := func(outcome regionloss.Outcome, reason string) {
		c.Evidence = append(c.Evidence, regionloss.Finding{Outcome: outcome, Reason: reason})
	}
	isFarAbove := func(a, b float64) bool { return b > 0 && a > 2*b+0.5 }
	hasFailed := f.missed != "" || regionloss.Judge(c).IsShort
	switch {
	case len(c.Regions) == 0:
		c.Guesses = nil
	case hasFailed && isFarAbove(simulated, recorded):
		c.Guesses = append(slices.Clip(c.Guesses), "it was much faster at its peak than the simulator predicts")
	case !hasFailed && isFarAbove(recorded, simulated):
		c.Guesses = append(slices.Clip(c.Guesses), "it was much slower at its peak than the simulator predicts")
	}
	unproven := slices.DeleteFunc(slices.Clone(m.peak.Unproven), func(region string) bool { return slices.Contains(c.Lost, region) })
	switch {
	case f.missed == "":
	case len(c.Guesses) > 0:
		add(regionloss.Unproven, f.missed)
	case slices.ContainsFunc(c.Regions, func(r regionloss.Region) bool { return r.Throughput.Unproven }):
		add(regionloss.Unproven, fmt.Sprintf("%s, but the pods in %s may carry more than they have shown", f.missed, mark.List(unproven)))
	case f.isClose():
		add(regionloss.Unproven, f.missed+", but other random runs meet the objective")
	default:
		add(regionloss.No, f.missed)
	}
	if f.hopeless != "" {
		add(regionloss.Unproven, f.hopeless)
	}
}

// differences returns sentences for the user that explain why the dashboard's What if page may give the model another
// verdict than this drill does.
func (m *model) differences(f finding, verdict *regionloss.Verdict) (out []string) {
	if m.drill.Recorded == nil {
		return nil
	}
	const edited = 0.01
	if m.peak.Rate > 0 && math.Abs(m.rate/m.peak.Rate-1) > edited {
		out = append(out, fmt.Sprintf("This drill judges %s at %.1f requests a second. What if judges the recorded peak, which was %.1f.",
			mark.Name(m.name), m.rate, m.peak.Rate))
	}
	if f.missed != "" && !verdict.IsShort {
		out = append(out, fmt.Sprintf("The pods of %s have enough capacity, but miss the objective in the simulation. What if only estimates latency.", mark.Name(m.name)))
	}
	if slices.ContainsFunc(m.uses, func(u requirements.Use) bool { return slices.Contains(m.drill.Accept, u.Name) }) {
		out = append(out, fmt.Sprintf("What if does not know that a single copy of %s is accepted.", mark.Name(m.name)))
	}
	return out
}

// replayPeak simulates the recorded peak with the pods of that time and no fault, and returns the simulated latency.
// Comparing it with the recorded latency shows the simulator's error. Clients are placed next to the regions that served
// them. The result is zero if the drill lacks the peak or one of the peak's regions.
func (s *Sizer) replayPeak(ctx context.Context, m *model) (drillverdict.Latency, error) {
	if m.peak.Rate == 0 || len(m.peak.Regions) == 0 {
		return drillverdict.Latency{}, nil
	}
	d := m.withPods(make([]int, len(m.present)))
	d.Clients.Places = nil
	for _, part := range m.peak.Regions {
		i := slices.IndexFunc(d.World.Regions, func(r simulations.Region) bool { return string(r.Name) == part.Name })
		if i < 0 || m.present[i] == 0 {
			return drillverdict.Latency{}, nil
		}
		d.World.Regions[i].Models[0].Pods = part.Pods
		d.World.Regions[i].Drained = false
		d.Clients.Places = append(d.Clients.Places, simulations.Place{At: part.Name, Weight: max(1, int64(1000*part.Rate/m.peak.Rate))})
	}
	d.Load = slices.Clone(d.Load[:1])
	d.Load[0].Rate = m.peak.Rate
	d.World.Network.Jitter = 0
	d.Clients.TimedAtGateway = true
	d.For = d.Warm + time.Minute
	d.Timeline = nil
	d.Want = nil
	runs, err := s.run(ctx, d, 1)
	if err != nil {
		return drillverdict.Latency{}, err
	}
	totals := runs[0].Result.Totals
	return drillverdict.Latency{P50: totals.P50.Seconds(), P99: totals.P99.Seconds()}, nil
}
