package report

import (
	_ "embed" // for the files of the page
	"fmt"
	"html/template"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
)

var (
	//go:embed web/page.html
	pageText string
	//go:embed web/style.css
	styleText string
	//go:embed web/report.js
	scriptText string
	//go:embed web/uplot/uPlot.iife.min.js
	plotScript string
	//go:embed web/uplot/uPlot.min.css
	plotStyle string
)

var page = sync.OnceValue(func() *template.Template { return template.Must(template.New("page").Parse(pageText)) })

// view is the data for the page template.
type view struct {
	CSS, PlotCSS template.CSS
	JS, PlotJS   template.JS
	Opening      template.HTML
	Drills       []*drillView
	Data         []plot
	Compares     bool // some runs are baselines
}

type drillView struct {
	Name, About, Rival string
	Faults             []span
	Runs               []runView
}

type runView struct {
	Index                              int
	Policy, Verdict, Tone, How, Totals string
	Checks                             []checkView
	Regions                            []core.RegionID
	Rows                               []rowView
	Events                             []string
	Charts                             []chart
	MixesModels                        bool
}

type checkView struct{ What, Note, Was, Outcome, Tone string }

type rowView struct {
	From  int
	Cells []string
}

// HTML writes a self-contained page that charts each run against its drill's faults, with runs
// of the same drill side by side.
func HTML(w io.Writer, runs []Run) error {
	return HTMLAfter(w, template.HTML("<h1>"+headline(runs)+"</h1>"), runs) // the headline has no names
}

// headline says how Rhumb did in the runs that have objectives.
func headline(runs []Run) string {
	var met, all int
	for _, r := range runsOf(Rhumb, runs) {
		if len(r.Result.Checks) == 0 {
			continue
		}
		all++
		if r.Result.Held() {
			met++
		}
	}
	switch {
	case all == 0:
		return "Drills"
	case all > 1:
		return fmt.Sprintf("Rhumb met the objectives in %d of %d runs", met, all)
	case met == 1:
		return "Rhumb met the objectives"
	default:
		return "Rhumb did not meet the objectives"
	}
}

// HTMLAfter is like [HTML], but the page begins with the given markup in place of its heading.
func HTMLAfter(w io.Writer, opening template.HTML, runs []Run) error {
	v := view{
		Opening: opening, Data: []plot{},
		CSS: template.CSS(styleText), PlotCSS: template.CSS(plotStyle), // trusted embedded files
		JS: template.JS(scriptText), PlotJS: template.JS(plotScript),
	}
	for i, r := range runs {
		at := slices.IndexFunc(v.Drills, func(d *drillView) bool { return d.Name == r.Drill.Name })
		if at < 0 {
			at = len(v.Drills)
			v.Drills = append(v.Drills, &drillView{Name: r.Drill.Name, About: r.Drill.About, Rival: r.Drill.Rival, Faults: spans(r.Drill)})
		}
		v.Data = append(v.Data, r.plot())
		v.Drills[at].Runs = append(v.Drills[at].Runs, r.view(i, v.Data[i].Charts))
		v.Compares = v.Compares || !r.canFail()
	}
	if err := page().Execute(w, v); err != nil {
		return fmt.Errorf("write results as HTML: %w", err)
	}
	return nil
}

func (r Run) view(index int, charts []chart) runView {
	res := r.Result
	v := runView{
		Index: index, Policy: res.Policy, Regions: res.Regions, Charts: charts,
		How:         fmt.Sprintf("Simulated with random seed %d", res.Seed),
		Totals:      fmt.Sprintf("%s. %s. Served by %s.", r.counts(), capitalized(r.waits()), shares(res)),
		MixesModels: r.mixesModels(),
	}
	if res.Live {
		v.How = "Measured live"
	}
	v.Verdict, v.Tone = r.badge()
	for _, c := range res.Checks {
		v.Checks = append(v.Checks, newCheckView(c))
	}
	for from := 0; from < len(res.Seconds); from += step {
		v.Rows = append(v.Rows, row(res, from))
	}
	for _, e := range res.Events {
		v.Events = append(v.Events, fmt.Sprintf("%.1f s: %s", e.At.Seconds(), eventText(r.Drill, e.What)))
	}
	return v
}

// mixesModels reports whether the run's fleet has several models.
func (r Run) mixesModels() bool {
	names := map[core.ModelName]bool{}
	for _, region := range r.Drill.World.Regions {
		for _, m := range region.Models {
			if m.Pods > 0 {
				names[m.Name] = true
			}
		}
	}
	return len(names) > 1
}

func newCheckView(c simulations.Check) checkView {
	words := inWords(c)
	v := checkView{What: words.Objective(), Note: c.Note, Was: measured(c)}
	if words.Measure != "" { // any other text may begin with a name
		v.What = capitalized(v.What)
	}
	switch {
	case c.Held:
		v.Outcome, v.Tone = "Met", "good"
	case c.Note != "":
		v.Outcome, v.Tone = "Not met", "warning"
	default:
		v.Outcome, v.Tone = "Missed", "critical"
	}
	return v
}

// capitalized returns a text that begins with an English word, with a capital letter.
func capitalized(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

// badge returns the run's outcome and its CSS class.
func (r Run) badge() (label, tone string) {
	switch v := r.Result.Verdict(r.Drill); {
	case r.canFail() && v == simulations.Awaited:
		return "Expected to fail; awaits " + r.Drill.Awaits, "warning"
	case r.canFail() && v == simulations.Stale:
		return capitalized(r.verdict()), "critical"
	case len(r.Result.Checks) == 0:
		return "No objectives", "neutral"
	case r.Result.Held():
		return "Objectives met", "good"
	default:
		return "Objectives not met", "critical"
	}
}

// step is the number of seconds per table row and per traffic share window.
const step = 5

// row builds a table row that covers step seconds.
func row(res *simulations.Result, from int) rowView {
	sum, responses := sumSeconds(res, from, from+step)
	v := rowView{From: from, Cells: []string{strconv.Itoa(sum.Requests), strconv.Itoa(sum.Errors), strconv.Itoa(sum.Cut), fmt.Sprintf("%.0f", sum.P50), fmt.Sprintf("%.0f", sum.P99)}}
	for i := range res.Regions {
		v.Cells = append(v.Cells, percent(float64(sum.Served[i]), float64(responses)), percent(sum.Load[i], sum.Slots[i]))
	}
	return v
}

// percent formats part/whole as a percentage, or "-" if whole is zero.
func percent(part, whole float64) string {
	if whole == 0 {
		return "-"
	}
	return fmt.Sprintf("%.0f %%", 100*part/whole)
}
