// Package report formats drill results as text, Markdown, HTML, JSON and JUnit XML.
package report

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/rhumb-lb/rhumb/internal/text/checktext"
	"github.com/rhumb-lb/rhumb/simulations"
)

// Run pairs a drill with its result.
type Run struct {
	Drill  *simulations.Drill
	Result *simulations.Result
}

// canFail reports whether the run's expectations are enforced. Baselines run only for
// comparison.
func (r Run) canFail() bool { return r.Result.Policy == Rhumb }

// OK reports whether the run passes. Baseline runs always pass.
func (r Run) OK() bool { return !r.canFail() || r.Result.Verdict(r.Drill).OK() }

// Rhumb is the policy whose expectations are enforced. All others are baselines.
const Rhumb = "rhumb"

// verdict describes the run's outcome.
func (r Run) verdict() string {
	v := r.Result.Verdict(r.Drill)
	switch {
	case !r.canFail() && r.Result.Held():
		return "would hold"
	case !r.canFail():
		return "would fail"
	case v == simulations.Awaited:
		return "awaited: " + r.Drill.Awaits
	case v == simulations.Stale:
		return "stale mark: all expectations held; remove \"awaits: " + r.Drill.Awaits + "\" from the drill"
	default:
		return string(v)
	}
}

// Text writes a human-readable summary of each run.
func Text(w io.Writer, runs []Run) error {
	var b strings.Builder
	for i, r := range runs {
		if i > 0 {
			b.WriteByte('\n')
		}
		r.text(&b)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func (r Run) text(b *strings.Builder) {
	res := r.Result
	fmt.Fprintf(b, "%s, by %s, %s, seed %d: %s\n\n", res.Drill, res.Policy, r.mode(), res.Seed, r.verdict())
	t := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "  EXPECTED\tACTUAL\tVERDICT") // writing to a strings.Builder cannot fail
	for _, c := range res.Checks {
		fmt.Fprintf(t, "  %s\t%s\t%s\n", inWords(c).Objective(), measured(c), checkOutcome(c))
	}
	_ = t.Flush()
	fmt.Fprintf(b, "\n  %s\n", r.counts())
	fmt.Fprintf(b, "  %s\n", r.waits())
	fmt.Fprintf(b, "  the fullest region's load reached %.0f%% of its slots\n", 100*res.Totals.Overshoot)
	fmt.Fprintf(b, "  served by %s\n", shares(res))
}

// counts says what became of the requests.
func (r Run) counts() string {
	total := r.Result.Totals
	text := fmt.Sprintf("%d requests: %d failed, %d cut, %d resumed, %d forwarded", total.Requests, total.Errors, total.Cut, total.Resumed, total.Forwarded)
	if total.Away > 0 { // a game day does not know where its clients are
		text += fmt.Sprintf(", %d away from the nearest region", total.Away)
	}
	return text
}

// waits says how soon the responses began.
func (r Run) waits() string {
	total := r.Result.Totals
	if total.P999 == 0 {
		return "no response began"
	}
	return fmt.Sprintf("time to first token (TTFT): half of the responses began within %s, 99%% within %s and 99.9%% within %s",
		roundDuration(total.P50), roundDuration(total.P99), roundDuration(total.P999))
}

// mode says whether the run was live or virtual.
func (r Run) mode() string {
	if r.Result.Live {
		return "on live processes"
	}
	return "in virtual time"
}

func inWords(c simulations.Check) checktext.Check { return checktext.Parse(c.What, string(c.Model)) }

// measured formats a check's value for people.
func measured(c simulations.Check) string {
	if c.Note != "" && c.Value == 0 {
		return "-"
	}
	return inWords(c).Value(c.Value)
}

func checkOutcome(c simulations.Check) string {
	switch {
	case c.Held:
		return "held"
	case c.Note != "":
		return "NOT HELD: " + c.Note
	default:
		return "NOT HELD"
	}
}

// roundDuration formats a duration rounded for display.
func roundDuration(d time.Duration) string {
	if d < time.Second {
		return d.Round(time.Millisecond).String()
	}
	return d.Round(10 * time.Millisecond).String()
}

// shares formats each region's share of responses, including the warm-up.
func shares(res *simulations.Result) string {
	sum, answered := sumSeconds(res, 0, len(res.Seconds))
	if answered == 0 {
		return "no region"
	}
	var parts []string
	for i, id := range res.Regions {
		parts = append(parts, fmt.Sprintf("%s %.1f %%", id, percentOf(sum.Served[i], answered)))
	}
	return strings.Join(parts, ", ")
}

// sumSeconds adds up a run's seconds in [from, to), and counts the responses of all regions. Percentiles cannot be
// summed, so it takes their maximum.
func sumSeconds(res *simulations.Result, from, to int) (sum simulations.Second, responses int) {
	n := len(res.Regions)
	sum = simulations.Second{Served: make([]int, n), Load: make([]float64, n), Slots: make([]float64, n)}
	for _, s := range res.Seconds[max(0, from):min(to, len(res.Seconds))] {
		sum.Requests += s.Requests
		sum.Errors += s.Errors
		sum.Cut += s.Cut
		sum.P50, sum.P99 = max(sum.P50, s.P50), max(sum.P99, s.P99)
		for i, served := range s.Served {
			sum.Served[i] += served
			responses += served
		}
		for i := range s.Load {
			sum.Load[i] += s.Load[i]
			sum.Slots[i] += s.Slots[i]
		}
	}
	return sum, responses
}

// JSON writes the results as an array, including per-second data.
func JSON(w io.Writer, runs []Run) error {
	type item struct {
		Verdict simulations.Verdict `json:"verdict"`
		OK      bool                `json:"ok"`
		*simulations.Result
	}
	items := make([]item, len(runs))
	for i, r := range runs {
		items[i] = item{r.Result.Verdict(r.Drill), r.OK(), r.Result}
	}
	e := json.NewEncoder(w)
	e.SetIndent("", " ")
	if err := e.Encode(items); err != nil {
		return fmt.Errorf("write results as JSON: %w", err)
	}
	return nil
}
