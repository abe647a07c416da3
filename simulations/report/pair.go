package report

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/rhumb-lb/rhumb/simulations"
)

// Pair holds the virtual and live results of one drill, at the scale of the live run.
type Pair struct {
	Drill         *simulations.Drill
	Virtual, Live *simulations.Result
}

// Live and virtual values agree if they are within 20%, or 300 ms for times, or three
// percentage points for shares.
const (
	nearShare  = 0.2
	nearTime   = 0.3 // seconds
	nearPoints = 0.03
)

// figure is one measure, with its value in the virtual and the live run.
type figure struct {
	what                  string
	objective             string // a check in words; empty for a total
	virtual, live         float64
	time, count           bool   // the kind of value; if neither, it is a fraction
	virtualMark, liveMark string // " !" if the run missed the bound
}

// Pairs writes a text comparison of each drill's virtual and live results.
func Pairs(w io.Writer, pairs []Pair) error {
	var b strings.Builder
	for _, p := range pairs {
		fmt.Fprintf(&b, "\n%s, seed %d: virtual %s, live %s\n\n", p.Drill.Name, p.Drill.Seed,
			Run{p.Drill, p.Virtual}.verdict(), Run{p.Drill, p.Live}.verdict())
		t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
		fmt.Fprintln(t, "  WHAT\tVIRTUAL\tLIVE\tDIFFERENCE\tNEAR") // writing to a strings.Builder cannot fail
		for _, r := range p.rows() {
			fmt.Fprintf(t, "  %s\t%s\t%s\t%s\t%s\n", cmp.Or(r.objective, r.what), r.number(r.virtual)+r.virtualMark, r.number(r.live)+r.liveMark, r.difference(), r.near())
		}
		_ = t.Flush()
		for _, n := range p.Live.Notes {
			fmt.Fprintf(&b, "  (%s)\n", n)
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// rows returns the drill's checks followed by the standard totals.
func (p Pair) rows() []figure {
	var out []figure
	mark := func(c simulations.Check) string {
		if c.Held {
			return ""
		}
		return " !"
	}
	for i, c := range p.Virtual.Checks {
		l := p.Live.Checks[i]
		words := inWords(c)
		kind := words.Measure
		r := figure{what: c.What, objective: words.Objective(), virtual: c.Value, live: l.Value, virtualMark: mark(c), liveMark: mark(l)}
		r.time = strings.HasPrefix(kind, "ttft") || kind == "recovered_within"
		r.count = kind == "errors" || kind == "cut_streams" || kind == "turns"
		out = append(out, r)
	}
	v, l := &p.Virtual.Totals, &p.Live.Totals
	of := func(n int, all int) float64 { return float64(n) / math.Max(1, float64(all)) }
	out = append(out,
		figure{what: "requests", virtual: float64(v.Requests), live: float64(l.Requests), count: true},
		figure{what: "TTFT p50", virtual: v.P50.Seconds(), live: l.P50.Seconds(), time: true},
		figure{what: "TTFT p99", virtual: v.P99.Seconds(), live: l.P99.Seconds(), time: true},
		figure{what: "failed", virtual: of(v.Errors, v.Requests), live: of(l.Errors, l.Requests)},
		figure{what: "forwarded", virtual: of(v.Forwarded, v.Requests), live: of(l.Forwarded, l.Requests)},
		figure{what: "not in nearest region", virtual: of(v.Away, v.Requests), live: of(l.Away, l.Requests)},
		figure{what: "overshoot", virtual: v.Overshoot, live: l.Overshoot})
	return out
}

func (r figure) number(x float64) string {
	switch {
	case r.time:
		return roundDuration(time.Duration(x * float64(time.Second)))
	case r.count:
		return fmt.Sprintf("%.0f", x)
	default:
		return fmt.Sprintf("%.1f %%", 100*x)
	}
}

// difference formats live minus virtual, both absolute and relative.
func (r figure) difference() string {
	d := r.live - r.virtual
	if d == 0 {
		return "0"
	}
	text := fmt.Sprintf("%+.1f points", 100*d)
	switch {
	case r.time:
		text = fmt.Sprintf("%+.0f ms", 1000*d)
	case r.count:
		text = fmt.Sprintf("%+.0f", d)
	}
	if r.virtual != 0 {
		text += fmt.Sprintf(" (%+.0f %%)", 100*d/r.virtual)
	}
	return text
}

// isNear reports whether the virtual and live values agree.
func (r figure) isNear() bool {
	d := math.Abs(r.live - r.virtual)
	return d <= nearShare*math.Abs(r.virtual) || r.time && d <= nearTime || !r.time && !r.count && d <= nearPoints
}

func (r figure) near() string {
	if r.isNear() {
		return "yes"
	}
	return "NO"
}

// PairsTable writes a Markdown table with one row per drill, listing where the virtual and live
// results disagree.
func PairsTable(w io.Writer, pairs []Pair) error {
	var b strings.Builder
	b.WriteString("| drill | requests | held: virtual, live | TTFT p50 | TTFT p99 | failed | overshoot | near | not near |\n|---|---|---|---|---|---|---|---|---|\n")
	for _, p := range pairs {
		near, far := 0, []string{}
		for _, r := range p.rows() {
			if r.isNear() {
				near++
			} else {
				far = append(far, fmt.Sprintf("%s: %s, %s", r.what, r.number(r.virtual), r.number(r.live)))
			}
		}
		v, l := &p.Virtual.Totals, &p.Live.Totals
		fmt.Fprintf(&b, "| `%s` | %d, %d | %s, %s | %s, %s | %s, %s | %d, %d | %.2f, %.2f | %d of %d | %s |\n", p.Drill.Name, v.Requests, l.Requests,
			p.Virtual.Verdict(p.Drill), p.Live.Verdict(p.Drill), roundDuration(v.P50), roundDuration(l.P50), roundDuration(v.P99), roundDuration(l.P99),
			v.Errors, l.Errors, v.Overshoot, l.Overshoot, near, near+len(far), strings.Join(far, "; "))
	}
	_, err := io.WriteString(w, b.String())
	return err
}
