package answer

import (
	_ "embed" // for the template
	"fmt"
	"html/template"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
)

//go:embed answer.html
var pageText string

// Table is a part of the answer, as both formats show it.
type Table struct {
	Title, Note string
	Head        []string
	Rows        [][]string
}

// Byline says what was tested, when and how.
func (a *Answer) Byline() string {
	return fmt.Sprintf("%s, %s. %s", a.Fleet, a.Date.UTC().Format("2006-01-02 15:04 MST"), a.Method)
}

// Tables returns the tables that have rows.
func (a *Answer) Tables() (out []Table) {
	pods := Table{Title: "Pods", Note: "A pod is one server of a model, with its GPUs.", Head: []string{"Model", "Region", "Present", "Needed"}}
	loads := Table{
		Title: "Load", Note: "The peak is the busiest minute. Of 100 responses, 99 must begin within the bound.",
		Head: []string{"Model", "Verdict", "Requests/s", "Share of peak", "Peak at", "Bound"},
	}
	trust := Table{
		Title: "The simulator's error", Note: "Time until a response begins, at the peak and without a fault. A positive error is on the safe side.",
		Head: []string{"Model", "Percentile", "Recorded", "Simulated", "Error"},
	}
	for _, m := range a.Models {
		for _, p := range m.Pods {
			pods.Rows = append(pods.Rows, []string{m.Name, p.Region, strconv.Itoa(p.Present), p.need(m.Verdict)})
		}
		loads.Rows = append(loads.Rows, []string{
			m.Name, string(m.Verdict), known(m.Rate, fmt.Sprintf("%.1f", m.Rate)), known(m.Rate*m.PeakRate, fmt.Sprintf("%.0f%%", 100*m.Rate/m.PeakRate)),
			known(m.PeakRate, m.PeakDate), known(m.Bound, seconds(m.Bound)),
		})
		if m.Simulated.P50 > 0 {
			trust.Rows = append(trust.Rows, errorRow(m.Name, "50th", m.Recorded.P50, m.Simulated.P50), errorRow(m.Name, "99th", m.Recorded.P99, m.Simulated.P99))
		}
	}
	for _, t := range []Table{pods, loads, trust} {
		if len(t.Rows) > 0 {
			out = append(out, t)
		}
	}
	return out
}

func (p Pods) need(v Verdict) string {
	switch {
	case p.Needed == 0:
		return "not sized"
	case p.Unproven && v == Survives:
		return fmt.Sprintf("at most %d", p.Needed)
	case p.Unproven:
		return fmt.Sprintf("%d (unproven)", p.Needed)
	case p.Needed > p.Present:
		return fmt.Sprintf("%d (add %d)", p.Needed, p.Needed-p.Present)
	default:
		return strconv.Itoa(p.Needed)
	}
}

func known(value float64, text string) string {
	if value == 0 {
		return "-"
	}
	return text
}

func seconds(s float64) string {
	return time.Duration(s * float64(time.Second)).Round(time.Millisecond).String()
}

func errorRow(model, percentile string, recorded, simulated float64) []string {
	return []string{model, percentile, seconds(recorded), seconds(simulated), known(recorded, fmt.Sprintf("%+.0f%%", 100*(simulated/recorded-1)))}
}

// String formats the answer for a terminal.
func (a *Answer) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s.\n%s\n", a.Headline(), a.Byline())
	for _, reason := range a.Reasons {
		fmt.Fprintf(&b, "  - %s\n", reason)
	}
	for _, t := range a.Tables() {
		w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
		fmt.Fprintf(w, "\n%s\n  %s\n", t.Title, strings.ToUpper(strings.Join(t.Head, "\t")))
		for _, row := range t.Rows {
			fmt.Fprintf(w, "  %s\n", strings.Join(row, "\t"))
		}
		_ = w.Flush() // a strings.Builder cannot fail
	}
	if len(a.Assumptions) > 0 {
		fmt.Fprintf(&b, "\nAssumptions\n  - %s\n", strings.Join(a.Assumptions, "\n  - "))
	}
	return b.String()
}

// HTML formats the answer as the opening of a report.
func (a *Answer) HTML() (template.HTML, error) {
	var b strings.Builder
	err := template.Must(template.New("answer").Parse(pageText)).Execute(&b, a)
	return template.HTML(b.String()), err // the template has escaped all text
}
