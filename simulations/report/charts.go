package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// plot is the data from which web/report.js draws a run.
type plot struct {
	Drill  string  `json:"drill"`
	Faults []span  `json:"faults"`
	Charts []chart `json:"charts"`
}

type chart struct {
	Title      string      `json:"-"`
	Axis       string      `json:"axis"`
	Unit       string      `json:"unit"`
	MinTop     float64     `json:"minTop"` // the axis reaches at least this value
	Series     []series    `json:"series"`
	Objectives []objective `json:"objectives"`
}

type series struct {
	Label  string     `json:"label"`
	Color  string     `json:"color"`  // a variable of web/style.css
	Values []*float64 `json:"values"` // by second; nil if there is none
}

// objective is a horizontal line across a check's window.
type objective struct {
	span
	Value float64 `json:"value"`
}

func (r Run) plot() plot {
	return plot{r.Result.Drill, spans(r.Drill), []chart{r.latencyChart(), r.failureChart(), r.trafficChart(), r.loadChart()}}
}

func (r Run) latencyChart() chart {
	all := r.Result.Seconds
	return chart{
		Title: "Time until a response begins", Axis: "Seconds", Unit: " s", MinTop: 0.01,
		Series: []series{
			{"99% of responses", "--accent", r.bySecond(func(i int) *float64 { return rounded(all[i].P99/1000, all[i].P50 > 0) })},
			{"Half of them", "--neutral", r.bySecond(func(i int) *float64 { return rounded(all[i].P50/1000, all[i].P50 > 0) })},
		},
		Objectives: slices.Concat(r.objectives("ttft_p99", "99%% %s", 1), r.objectives("ttft_p50", "half %s", 1)),
	}
}

func (r Run) failureChart() chart {
	all := r.Result.Seconds
	counts := slices.Concat(r.objectives("errors", "%s failures", 1), r.objectives("cut_streams", "%s cut off", 1))
	// Of the bounds on a count, only zero is also a share.
	counts = slices.DeleteFunc(counts, func(o objective) bool { return o.Value != 0 })
	return chart{
		Title: "Failed requests", Axis: "% of requests", Unit: "%", MinTop: 1,
		Series: []series{
			{"Failed", "--critical", r.bySecond(func(i int) *float64 { return percentage(all[i].Errors, all[i].Requests) })},
			{"Cut off", "--warning", r.bySecond(func(i int) *float64 { return percentage(all[i].Cut, all[i].Requests) })},
		},
		Objectives: append(r.objectives("error_share", "%s", 100), counts...),
	}
}

func (r Run) trafficChart() chart {
	return chart{
		Title: "Where requests were served", Axis: fmt.Sprintf("%% of responses in %d s", step), Unit: "%", MinTop: 100,
		Series: r.byRegion(func(region, i int) *float64 {
			recent, responses := sumSeconds(r.Result, i+1-step, i+1)
			return percentage(recent.Served[region], responses)
		}),
		Objectives: r.objectives("served", "%s", 100),
	}
}

func (r Run) loadChart() chart {
	all := r.Result.Seconds
	return chart{
		Title: "How full the regions were (above 100%, requests queue)", Axis: "% of slots", Unit: "%", MinTop: 100,
		Series:     r.byRegion(func(region, i int) *float64 { return percentage(all[i].Load[region], all[i].Slots[region]) }),
		Objectives: r.objectives("overshoot", "%s", 100),
	}
}

// objectives returns a line for each check of a measure. The label formats a bound, and the factor converts it to the chart's unit.
func (r Run) objectives(measure, label string, factor float64) (out []objective) {
	for _, check := range r.Result.Checks {
		if c := inWords(check); c.Measure == measure && !c.OfProbes {
			what := "Objective: " + fmt.Sprintf(label, c.Limit()) + optional(" for ", cmp.Or(c.Region, c.Model))
			out = append(out, objective{span{c.From, c.To, what}, c.Bound * factor})
		}
	}
	return out
}

func (r Run) bySecond(value func(second int) *float64) []*float64 {
	out := make([]*float64, len(r.Result.Seconds))
	for i := range out {
		out[i] = value(i)
	}
	return out
}

// regionColors is the number of colors that web/style.css has for regions.
const regionColors = 8

func (r Run) byRegion(value func(region, second int) *float64) []series {
	out := make([]series, len(r.Result.Regions))
	for region, id := range r.Result.Regions {
		color := fmt.Sprint("--region-", region%regionColors)
		out[region] = series{string(id), color, r.bySecond(func(i int) *float64 { return value(region, i) })}
	}
	return out
}

func percentage[T int | float64](part, whole T) *float64 {
	return rounded(100*float64(part)/float64(whole), whole > 0)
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
