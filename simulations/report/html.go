package report

import (
	"cmp"
	_ "embed" // for the files of the page
	"fmt"
	"html/template"
	"io"
	"math"
	"slices"
	"strconv"

	"github.com/rhumb-lb/rhumb/regions"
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

	page = template.Must(template.New("page").Parse(pageText))
)

// view is the data for the page template.
type view struct {
	CSS, PlotCSS template.CSS
	JS, PlotJS   template.JS
	Opening      template.HTML
	Drills       []*drillView
	Data         []plot
}

type drillView struct {
	Name, About, Rival string
	Faults             []span
	Runs               []runView
}

// span is the interval of a fault, in seconds.
type span struct {
	From float64 `json:"from"`
	To   float64 `json:"to"`
	What string  `json:"what"`
}

type runView struct {
	Index                               int
	Policy, Verdict, Class, How, Totals string
	Checks                              []checkView
	Regions                             []regions.ID
	Rows                                []rowView
	Events                              []simulations.Event
}

type checkView struct{ What, Was, Held, Class string }

type rowView struct {
	From  int
	Cells []string
}

// plot is a run's chart data. Seconds without a value are null.
type plot struct {
	Drill   string       `json:"drill"`
	Regions []regions.ID `json:"regions"`
	Faults  []span       `json:"faults"`
	Second  []int        `json:"second"`
	P50     []*float64   `json:"p50"`
	P99     []*float64   `json:"p99"`
	Errors  []int        `json:"errors"`
	Cut     []int        `json:"cut"`
	Shares  [][]*float64 `json:"shares"` // each region's percentage of responses in the last five seconds
	Full    [][]*float64 `json:"full"`   // ratio of load to slots, by region
}

// HTML writes a self-contained page that charts each run against its drill's faults, with runs
// of the same drill side by side.
func HTML(w io.Writer, runs []Run) error { return HTMLAfter(w, "<h1>Drills</h1>", runs) }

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
		v.Drills[at].Runs = append(v.Drills[at].Runs, r.view(i))
		v.Data = append(v.Data, r.plot())
	}
	if err := page.Execute(w, v); err != nil {
		return fmt.Errorf("write results as HTML: %w", err)
	}
	return nil
}

// spans returns the interval of each fault in the timeline.
func spans(d *simulations.Drill) []span {
	all := []span{}
	for _, f := range d.Timeline {
		end := f.At + cmp.Or(f.For, d.For-f.At)
		all = append(all, span{f.At.Seconds(), end.Seconds(), f.String()})
	}
	return all
}

func (r Run) view(index int) runView {
	res, total := r.Result, r.Result.Totals
	v := runView{
		Index: index, Policy: res.Policy, Verdict: r.verdict(), Class: r.class(), Regions: res.Regions, Events: res.Events,
		How: fmt.Sprintf("%s, seed %d", r.mode(), res.Seed),
		Totals: fmt.Sprintf("%s. TTFT p50 %s, p99 %s, p99.9 %s. Served by %s.",
			r.counts(), roundDuration(total.P50), roundDuration(total.P99), roundDuration(total.P999), shares(res)),
	}
	for _, c := range res.Checks {
		class := "bad"
		if c.Held {
			class = "good"
		}
		v.Checks = append(v.Checks, checkView{c.What, checkValue(c), checkOutcome(c), class})
	}
	for from := 0; from < len(res.Seconds); from += step {
		v.Rows = append(v.Rows, row(res, from))
	}
	return v
}

// class returns the CSS class for the run's verdict.
func (r Run) class() string {
	switch v := r.Result.Verdict(r.Drill); {
	case v == simulations.Held:
		return "good"
	case v == simulations.Awaited:
		return "wait"
	default:
		return "bad"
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

func (r Run) plot() plot {
	res := r.Result
	n := len(res.Regions)
	p := plot{Drill: res.Drill, Regions: res.Regions, Faults: spans(r.Drill), Shares: make([][]*float64, n), Full: make([][]*float64, n)}
	for i, s := range res.Seconds {
		p.Second = append(p.Second, i)
		p.Errors, p.Cut = append(p.Errors, s.Errors), append(p.Cut, s.Cut)
		p.P50, p.P99 = append(p.P50, rounded(s.P50, s.P50 > 0)), append(p.P99, rounded(s.P99, s.P50 > 0))
		recent, responses := sumSeconds(res, i+1-step, i+1)
		for region := range n {
			p.Shares[region] = append(p.Shares[region], rounded(percentOf(recent.Served[region], responses), responses > 0))
			p.Full[region] = append(p.Full[region], rounded(s.Load[region]/max(s.Slots[region], 1e-9), s.Slots[region] > 0))
		}
	}
	return p
}

// rounded returns x to four significant digits, enough for a chart, or nil if ok is false.
func rounded(x float64, ok bool) *float64 {
	if !ok {
		return nil
	}
	if x != 0 {
		scale := math.Pow(10, 3-math.Floor(math.Log10(math.Abs(x))))
		x = math.Round(x*scale) / scale
	}
	return &x
}
