package report

import (
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/rhumb-lb/rhumb/simulations"
)

// measure is a column of a comparison table. Lower values are better.
type measure struct {
	head string
	of   func(Run) float64 // NaN if there is no value
	// detail marks an informational column, in which policies are not ranked.
	detail bool
	// floor is the value to which smaller results are raised before the ratio between two policies is
	// computed. Two results of zero then have a ratio of 1, and a handful of requests cannot produce a huge
	// ratio.
	floor float64
}

func percentOf(part, all int) float64 { return 100 * float64(part) / float64(max(1, all)) }

var measures = []measure{
	{head: errorShare, floor: 0.1, of: func(r Run) float64 { return percentOf(r.Result.Totals.Errors, r.Result.Totals.Requests) }},
	{head: "cut %", floor: 0.1, of: func(r Run) float64 { return percentOf(r.Result.Totals.Cut, r.Result.Totals.Requests) }},
	{head: lateShare, floor: 0.1, of: func(r Run) float64 { return percentOf(r.Result.Totals.Late, r.Result.Totals.Requests) }},
	{head: median, floor: 1, of: func(r Run) float64 { return r.Result.Totals.P50.Seconds() * 1000 }},
	{head: tail, floor: 1, of: func(r Run) float64 { return r.Result.Totals.P99.Seconds() * 1000 }},
	{head: "overshoot", floor: 0.01, of: func(r Run) float64 { return r.Result.Totals.Overshoot }},
	{head: recovery, floor: 5, of: recovered},
	{head: "turns", floor: 1, of: func(r Run) float64 { return float64(r.Result.Totals.Turns) }},
	{head: "away %", floor: 1, of: func(r Run) float64 { return percentOf(r.Result.Totals.Away, r.Result.Totals.Requests) }, detail: true},
}

// Headings of the measures that code refers to.
const (
	errorShare = "errors %"
	lateShare  = "late %"
	median     = "TTFT p50 ms"
	tail       = "TTFT p99 ms"
	recovery   = "recovered s"
)

// recovered returns the recovery time in seconds, or NaN if the run had no faults or never
// recovered.
func recovered(r Run) float64 {
	if len(r.Drill.Timeline) == 0 || r.Result.Totals.Recovered == simulations.Never {
		return math.NaN()
	}
	return r.Result.Totals.Recovered.Seconds()
}

// Compare writes a Markdown table per drill with each policy's mean over seeds and its 95%
// confidence interval, and lists the policies that significantly beat Rhumb. With several
// drills, two summaries come first: each policy's geometric mean ratio to Rhumb, and Rhumb beside
// the best other policy in each drill.
func Compare(w io.Writer, runs []Run) error {
	var b strings.Builder
	drills := groups(runs, func(r Run) string { return r.Drill.Name })
	if len(drills) > 1 {
		writeRatios(&b, runs, drills)
		writeBest(&b, drills)
	}
	for i, same := range drills {
		if i > 0 {
			b.WriteByte('\n')
		}
		compareDrill(&b, same)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// writeHeader writes the header of a table with a row for each policy and a column for each measure.
func writeHeader(b *strings.Builder, heading func(measure) string) {
	b.WriteString("| policy |")
	for _, m := range measures {
		fmt.Fprintf(b, " %s |", heading(m))
	}
	b.WriteString("\n|---|" + strings.Repeat("---:|", len(measures)) + "\n")
}

// compareDrill writes the table for the runs of one drill.
func compareDrill(b *strings.Builder, runs []Run) {
	fmt.Fprintf(b, "### %s\n\n%s\n\n", runs[0].Drill.Name, strings.TrimSpace(runs[0].Drill.About))
	writeHeader(b, func(m measure) string { return m.head })
	policies := groups(runs, policyOf)
	better := make([][]string, len(measures))
	for _, of := range policies {
		fmt.Fprintf(b, "| %s |", of[0].Result.Policy)
		for i, m := range measures {
			x := estimateOf(of, m)
			fmt.Fprintf(b, " %s |", x.text(m))
			if !m.detail && x.beats(estimateOf(policies[0], m)) {
				better[i] = append(better[i], of[0].Result.Policy)
			}
		}
		b.WriteByte('\n')
	}
	if policies[0][0].Result.Policy != Rhumb {
		return
	}
	for i, names := range better {
		if len(names) > 0 {
			fmt.Fprintf(b, "\nBetter than Rhumb in *%s*: %s.\n", measures[i].head, strings.Join(names, ", "))
		}
	}
}

// groups groups runs by key, in order of first appearance.
func groups(runs []Run, by func(Run) string) [][]Run {
	var out [][]Run
	at := map[string]int{}
	for _, r := range runs {
		i, known := at[by(r)]
		if !known {
			i = len(out)
			at[by(r)], out = i, append(out, nil)
		}
		out[i] = append(out[i], r)
	}
	return out
}

// estimate is a sample mean with the half-width of its 95% confidence interval.
type estimate struct {
	mean, half float64
	n, missing int  // runs with and without a value
	unmeasured bool // the measure does not apply to the drill
}

func estimateOf(runs []Run, m measure) estimate {
	var e estimate
	var values []float64
	for _, r := range runs {
		if x := m.of(r); !math.IsNaN(x) {
			values = append(values, x)
		}
	}
	e.n, e.missing = len(values), len(runs)-len(values)
	e.unmeasured = m.head == recovery && (len(runs) == 0 || len(runs[0].Drill.Timeline) == 0)
	for _, x := range values {
		e.mean += x / float64(e.n)
	}
	sum := 0.0
	for _, x := range values {
		sum += (x - e.mean) * (x - e.mean)
	}
	if e.n > 1 {
		e.half = student(e.n-1) * math.Sqrt(sum/float64(e.n-1)/float64(e.n))
	}
	return e
}

// students holds the 97.5th percentiles of Student's t distribution, for 1 to 19 degrees of freedom.
var students = [...]float64{12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228, 2.201, 2.179, 2.160, 2.145, 2.131, 2.120, 2.110, 2.101, 2.093}

// student returns the factor by which a 95% confidence interval exceeds the standard error.
func student(degrees int) float64 {
	if degrees <= len(students) {
		return students[degrees-1]
	}
	return 1.96 + 2.5/float64(degrees) // accurate to 0.003 beyond the table
}

// beats reports whether e is significantly better than other. That is so if e's confidence interval lies
// entirely below other's. It is also so if other has more runs without a value (runs that never recovered),
// by a margin of at least half of all runs; with ten runs, a smaller margin could be chance.
func (e estimate) beats(other estimate) bool {
	runs := e.n + e.missing
	switch {
	case e.unmeasured || e.n == 0:
		return false
	case 2*(other.missing-e.missing) >= max(runs, 2):
		return true
	default:
		return other.n > 0 && e.mean+e.half < other.mean-other.half
	}
}

// text formats the estimate as a table cell.
func (e estimate) text(m measure) string {
	if e.unmeasured {
		return "–"
	}
	if e.n == 0 {
		return "never"
	}
	digits := 2
	if m.head == median || m.head == tail || m.head == recovery {
		digits = 0
	}
	text := fmt.Sprintf("%.*f", digits, e.mean)
	if e.n > 1 && !math.IsNaN(e.half) {
		text += fmt.Sprintf(" ± %.*f", digits, e.half)
	}
	if e.missing > 0 {
		text += fmt.Sprintf(", %d never", e.missing)
	}
	return text
}
