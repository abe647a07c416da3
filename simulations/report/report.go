// Package report prints the results of drills: for people at a terminal and in a browser,
// for scripts, and for continuous integration.
package report

import (
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/rhumb-lb/rhumb/simulations"
)

// Run is a result and what its drill says of it.
type Run struct {
	Drill  *simulations.Drill
	Result *simulations.Result
}

// judged reports whether the run can fail: what a baseline does is for comparison.
func (r Run) judged() bool { return r.Result.Policy == Rhumb }

// OK reports whether the run passes: what was to hold did, or it is a baseline's.
func (r Run) OK() bool { return !r.judged() || r.Result.Verdict(r.Drill).OK() }

// Rhumb is the policy whose results are judged; all others are baselines.
const Rhumb = "rhumb"

// verdict says in a word or a sentence what the run shows.
func (r Run) verdict() string {
	v := r.Result.Verdict(r.Drill)
	switch {
	case !r.judged() && r.Result.Held():
		return "would hold"
	case !r.judged():
		return "would fail"
	case v == simulations.Awaited:
		return "awaited: " + r.Drill.Awaits
	case v == simulations.Stale:
		return "stale mark: all expectations held; remove \"awaits: " + r.Drill.Awaits + "\" from the drill"
	default:
		return string(v)
	}
}

// Text writes a summary of each run for people.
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
	fmt.Fprintf(b, "%s, by %s, %s, seed %d: %s\n\n", res.Drill, res.Policy, r.how(), res.Seed, r.verdict())
	t := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "  EXPECTED\tACTUAL\tVERDICT") // a builder does not fail
	for _, c := range res.Checks {
		fmt.Fprintf(t, "  %s\t%s\t%s\n", c.What, was(c), held(c))
	}
	_ = t.Flush()
	total := res.Totals
	fmt.Fprintf(b, "\n  %d requests: %d failed, %d cut, %d resumed, %d forwarded, %d away from the nearest region\n",
		total.Requests, total.Errors, total.Cut, total.Resumed, total.Forwarded, total.Away)
	fmt.Fprintf(b, "  TTFT p50 %s, p99 %s, p99.9 %s; peak load/slots %.2f\n", short(total.P50), short(total.P99), short(total.P999), total.Overshoot)
	fmt.Fprintf(b, "  served by %s\n", shares(res))
}

func (r Run) how() string {
	if r.Result.Live {
		return "on live processes"
	}
	return "in virtual time"
}

// was is a check's value with its unit, which its bound tells.
func was(c simulations.Check) string {
	if c.Note != "" && c.Value == 0 {
		return "-"
	}
	number := strconv.FormatFloat(c.Value, 'g', 4, 64)
	if strings.HasSuffix(c.What, "s") {
		number += "s"
	}
	return number
}

func held(c simulations.Check) string {
	switch {
	case c.Held:
		return "held"
	case c.Note != "":
		return "NOT HELD: " + c.Note
	default:
		return "NOT HELD"
	}
}

// short rounds a time to what a reader needs of it.
func short(d time.Duration) string {
	if d < time.Second {
		return d.Round(time.Millisecond).String()
	}
	return d.Round(10 * time.Millisecond).String()
}

// shares says which share of the answers each region gave, warm-up included.
func shares(res *simulations.Result) string {
	answered, by := 0, make([]int, len(res.Regions))
	for _, s := range res.Seconds {
		for i, n := range s.Served {
			by[i] += n
			answered += n
		}
	}
	if answered == 0 {
		return "no region"
	}
	var parts []string
	for i, id := range res.Regions {
		parts = append(parts, fmt.Sprintf("%s %.1f %%", id, 100*float64(by[i])/float64(answered)))
	}
	return strings.Join(parts, ", ")
}

// JSON writes the results as a list, with each second.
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
