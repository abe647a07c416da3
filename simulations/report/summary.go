package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/simulations"
)

func policyOf(r Run) string { return r.Result.Policy }

// runsOf returns the runs of one policy.
func runsOf(policy string, runs []Run) []Run {
	return slices.DeleteFunc(slices.Clone(runs), func(r Run) bool { return policyOf(r) != policy })
}

// writeRatios writes, for each policy and measure, the geometric mean over drills of the ratio to
// Rhumb. Unlike a plain mean, it is not dominated by the drill with the largest values.
func writeRatios(b *strings.Builder, runs []Run, drills [][]Run) {
	b.WriteString("### All drills together\n\nGeometric mean of each drill's ratio to Rhumb. Above 1, Rhumb does better.\n\n")
	writeHeader(b, measure.name)
	for _, same := range groups(runs, policyOf) {
		policy := policyOf(same[0])
		fmt.Fprintf(b, "| %s |", policy)
		for _, m := range measures {
			if ratio, ok := m.meanRatio(policy, drills); ok {
				fmt.Fprintf(b, " %.2f |", ratio)
			} else {
				b.WriteString(" – |")
			}
		}
		b.WriteByte('\n')
	}
	b.WriteByte('\n')
}

// name returns the measure's heading without its unit.
func (m measure) name() string {
	if i := strings.LastIndexByte(m.head, ' '); i >= 0 {
		return m.head[:i]
	}
	return m.head
}

// meanRatio returns the geometric mean of a policy's ratios to Rhumb, over the drills in which both
// have a value. It returns false if there is no such drill.
func (m measure) meanRatio(policy string, drills [][]Run) (float64, bool) {
	logs, n := 0.0, 0.0
	for _, runs := range drills {
		ratio := m.flooredMean(runsOf(policy, runs)) / m.flooredMean(runsOf(Rhumb, runs))
		if !math.IsNaN(ratio) {
			logs, n = logs+math.Log(ratio), n+1
		}
	}
	return math.Exp(logs / n), n > 0
}

// flooredMean returns the mean over the runs of one drill, raised to the measure's floor, or NaN if the
// measure does not apply. For a run that never recovered, the recovery time is taken to be the time from
// the first fault to the end of the drill.
func (m measure) flooredMean(runs []Run) float64 {
	sum := 0.0
	for _, r := range runs {
		if m.head == recovery && r.Result.Totals.Recovered == simulations.Never {
			sum += (r.Drill.For - r.Drill.FirstFault()).Seconds()
		} else {
			sum += m.of(r)
		}
	}
	return max(m.floor, sum/float64(len(runs))) // max keeps NaN
}

// writeBest writes a row per drill with Rhumb's main results beside the best of any other policy. Rhumb's
// own variants, such as rhumb-dns, do not count as other policies.
func writeBest(b *strings.Builder, drills [][]Run) {
	shown := slices.DeleteFunc(slices.Clone(measures), func(m measure) bool {
		return !slices.Contains([]string{errorShare, lateShare, median, tail}, m.head)
	})
	var rows strings.Builder
	for _, runs := range drills {
		own := runsOf(Rhumb, runs)
		others := slices.DeleteFunc(groups(runs, policyOf), func(same []Run) bool { return strings.HasPrefix(policyOf(same[0]), Rhumb) })
		if len(own) == 0 || len(others) == 0 {
			continue
		}
		fmt.Fprintf(&rows, "| %s |", runs[0].Drill.Name)
		for _, m := range shown {
			best := slices.MinFunc(others, func(a, b []Run) int { return cmp.Compare(estimateOf(a, m).mean, estimateOf(b, m).mean) })
			ours, theirs := m.meanText(own), m.meanText(best)
			if theirs != ours {
				theirs += " " + policyOf(best[0])
			}
			fmt.Fprintf(&rows, " %s / %s |", ours, theirs)
		}
		rows.WriteByte('\n')
	}
	if rows.Len() == 0 {
		return
	}
	b.WriteString("### Each drill\n\nRhumb / the best other policy in that column.\n\n| drill |")
	for _, m := range shown {
		fmt.Fprintf(b, " %s |", m.head)
	}
	b.WriteString("\n|---|" + strings.Repeat("---|", len(shown)) + "\n" + rows.String() + "\n")
}

// meanText formats the mean over runs without its confidence interval.
func (m measure) meanText(runs []Run) string {
	e := estimateOf(runs, m)
	e.half = math.NaN()
	return e.text(m)
}
