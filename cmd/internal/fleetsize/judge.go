package fleetsize

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/answer"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/report"
)

const howToProve = "to find out, run this drill with --target while the fleet is busy, or fill the pods in a load test; then export again"

func newAnswer(d *simulations.Drill, event string, now time.Time) *answer.Answer {
	a := &answer.Answer{Verdict: answer.Survives, Event: event, Date: now, Fleet: d.Name, Method: "Simulated with the pods and the load that the drill states."}
	if r := d.Recorded; r != nil {
		a.Fleet = r.Fleet
		a.Method = fmt.Sprintf("Simulated from the fleet's own traffic and pods, as exported on %s.", r.Date)
		a.Assumptions = slices.Clone(r.Assumptions)
	}
	return a
}

// Judge returns the answer that the runs of a drill's own timeline give.
func (s *Sizer) Judge(ctx context.Context, d *simulations.Drill, runs []report.Run, now time.Time) (*answer.Answer, error) {
	all, err := modelsOf(d)
	if err != nil {
		return nil, err
	}
	out := newAnswer(d, answer.EventOf(d), now)
	lost := lastingLoss(d)
	for _, m := range all {
		f := finding{lost: lost}
		if slices.Equal(m.serving, []int{lost}) {
			f = m.stranded()
		} else if lost >= 0 && m.overload(m.present, lost) != "" {
			f.failures = []string{m.overload(m.present, lost)}
		}
		for _, r := range runs {
			if missed := answer.Missed(r.Result, string(m.name)); missed != "" && r.Result.Policy == report.Rhumb && f.failures == nil {
				f.failures = []string{missed}
				f.isClose = m.heldInAny(runs)
			}
		}
		if err := s.conclude(ctx, out, m, f); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (m *model) heldInAny(runs []report.Run) bool {
	return slices.ContainsFunc(runs, func(r report.Run) bool {
		return r.Result.Policy == report.Rhumb && answer.Missed(r.Result, string(m.name)) == ""
	})
}

// lastingLoss returns the region that a drill loses for good, if nothing else changes its pods, and otherwise -1.
func lastingLoss(d *simulations.Drill) int {
	scales := slices.ContainsFunc(d.World.Regions, func(r simulations.Region) bool { return r.Autoscale != nil })
	if scales || len(d.Timeline) != 1 || !isLoss(d.Timeline[0]) || d.Timeline[0].For > 0 {
		return -1
	}
	return slices.IndexFunc(d.World.Regions, func(r simulations.Region) bool { return r.Name == d.Timeline[0].Region })
}

// conclude adds a model to the answer.
func (s *Sizer) conclude(ctx context.Context, to *answer.Answer, m *model, f finding) (err error) {
	out := answer.Model{
		Name: string(m.name), Rate: m.rate, PeakRate: m.peak.Rate, PeakDate: m.peak.Date, Bound: answer.BoundOf(&m.drill, string(m.name)),
		Recorded: answer.Latency{P50: m.peak.P50.Seconds(), P99: m.peak.P99.Seconds()},
	}
	if out.Simulated, err = s.replayPeak(ctx, m); err != nil {
		return err
	}
	if out.Simulated.P50 == 0 {
		to.Assumptions = append(to.Assumptions, fmt.Sprintf("the simulator's error for %s is unknown, because the drill has no peak to replay", m.name))
	}
	doubts := m.doubts(f, out.Recorded.P50, out.Simulated.P50)
	switch {
	case len(doubts) > 0:
		out.Verdict = answer.Unproven
		doubts = append(doubts, howToProve)
	case len(f.failures) > 0:
		out.Verdict = answer.Fails
	default:
		out.Verdict = answer.Survives
	}
	for _, r := range m.serving {
		p := answer.Pods{Region: m.regionName(r), Present: m.present[r], Unproven: len(doubts)+len(m.peak.Unproven) > 0}
		if f.needed != nil {
			p.Needed = f.needed[r]
		}
		out.Pods = append(out.Pods, p)
	}
	to.Add(out, slices.Concat(f.failures, doubts)...)
	return nil
}

// doubts says why the real fleet may not behave as found. It takes the medians of the recorded and the simulated peak.
func (m *model) doubts(f finding, recorded, simulated float64) (out []string) {
	survivors := slices.DeleteFunc(slices.Clone(m.serving), func(r int) bool { return r == f.lost })
	if len(survivors) == 0 {
		return nil
	}
	for _, guess := range m.peak.Guesses {
		out = append(out, fmt.Sprintf("%s: %s", m.name, guess))
	}
	isFarAbove := func(a, b float64) bool { return b > 0 && a > 2*b+0.5 }
	if len(f.failures) == 0 {
		if isFarAbove(recorded, simulated) {
			out = append(out, fmt.Sprintf("%s was much slower at its peak than the simulator predicts", m.name))
		}
		return out
	}
	if f.isClose {
		out = append(out, fmt.Sprintf("%s meets its bounds in some random runs and misses them in others", m.name))
	}
	if isFarAbove(simulated, recorded) {
		out = append(out, fmt.Sprintf("%s was much faster at its peak than the simulator predicts", m.name))
	}
	if slices.ContainsFunc(survivors, func(r int) bool { return slices.Contains(m.peak.Unproven, m.regionName(r)) }) {
		out = append(out, fmt.Sprintf("the pods of %s in %s may be able to carry more than they have shown", m.name, strings.Join(m.peak.Unproven, ", ")))
	}
	return out
}

// replayPeak simulates the recorded peak with the pods of that time and no fault. Clients are next to the regions that
// served them. It returns zero if the drill lacks the peak or one of its regions.
func (s *Sizer) replayPeak(ctx context.Context, m *model) (answer.Latency, error) {
	if m.peak.Rate == 0 || len(m.peak.Regions) == 0 {
		return answer.Latency{}, nil
	}
	d := m.withPods(make([]int, len(m.present)))
	d.Clients.Places = nil
	for _, part := range m.peak.Regions {
		i := slices.IndexFunc(d.World.Regions, func(r simulations.Region) bool { return string(r.Name) == part.Name })
		if i < 0 || m.present[i] == 0 {
			return answer.Latency{}, nil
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
		return answer.Latency{}, err
	}
	totals := runs[0].Result.Totals
	return answer.Latency{P50: totals.P50.Seconds(), P99: totals.P99.Seconds()}, nil
}
