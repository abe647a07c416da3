package drillverdict

import (
	"fmt"
	"slices"
	"strconv"
	"time"
)

// table is a part of the answer's details.
type table struct {
	Title, Note string
	Head        []string
	Rows        [][]string
}

// tables returns the tables that have rows.
func (a *Answer) tables() []table {
	pods := table{Title: "Pods in each region", Note: "A pod is one server of a model, with its GPUs.", Head: []string{"Model", "Region", "Present", "Needed"}}
	loads := table{
		Title: "Load and objectives", Note: "The peak is the busiest minute. Of 100 responses, 99 must begin within the objective.",
		Head: []string{"Model", "Requests/s", "Share of peak", "Peak at", "Objective"},
	}
	caches := table{
		Title: "Cache memory", Note: "Pods keep conversations in their caches. A conversation that does not fit is computed again at every turn.",
		Head: []string{"Model", "Needed after the loss"},
	}
	trust := table{
		Title: "The simulator's error", Note: "Time until a response begins, at the peak and without a fault. A positive error is on the safe side.",
		Head: []string{"Model", "Percentile", "Recorded", "Simulated", "Error"},
	}
	for _, m := range a.Models {
		for _, p := range m.Pods {
			pods.add(m.Name, p.Region, strconv.Itoa(p.Present), p.need(m.Verdict))
		}
		loads.add(m.Name,
			known(m.Rate, fmt.Sprintf("%.1f", m.Rate)),
			known(m.Rate*m.PeakRate, fmt.Sprintf("%.0f%%", 100*m.Rate/m.PeakRate)),
			known(m.PeakRate, m.PeakDate),
			known(m.Bound, seconds(m.Bound)))
		if m.CacheFill > 0 {
			caches.add(m.Name, fmt.Sprintf("%.0f%% of the remaining caches", 100*m.CacheFill))
		}
		if m.Simulated.P50 > 0 {
			trust.add(errorRow(m.Name, "50th", m.Recorded.P50, m.Simulated.P50)...)
			trust.add(errorRow(m.Name, "99th", m.Recorded.P99, m.Simulated.P99)...)
		}
	}
	return slices.DeleteFunc([]table{pods, loads, caches, trust}, func(t table) bool { return len(t.Rows) == 0 })
}

func (t *table) add(cells ...string) { t.Rows = append(t.Rows, cells) }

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
