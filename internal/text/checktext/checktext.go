// Package checktext puts a drill's checks into words. Results name a check by an expression, such as
// "65s-185s chat ttft_p99 < 3s", which is part of the JSON and JUnit formats.
package checktext

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// unit says how a number is shown.
type unit struct {
	factor float64
	suffix string
}

var (
	plain   = unit{1, ""}
	seconds = unit{1, " s"}
	percent = unit{100, "%"}
)

// measures describes each key of an expectation.
var measures = map[string]struct {
	subject string
	unit    unit
}{
	"ttft_p50":         {"the time in which half of the responses begin", seconds},
	"ttft_p99":         {"the time in which 99% of responses begin", seconds},
	"errors":           {"the number of failed requests", plain},
	"error_share":      {"the share of failed requests", percent},
	"cut_streams":      {"the number of responses that are cut off", plain},
	"overshoot":        {"the highest load on the slots of {region}", percent},
	"recovered_within": {"the time until service is back to normal", seconds},
	"served":           {"the share of requests served by {region}", percent},
	"turns":            {"the number of swings in the traffic of {region}", plain},
	"repeated":         {"the number of attempts per request", plain},
	"away":             {"the share of requests served outside their nearest region", percent},
}

var comparisons = map[string]string{"<": "under ", "<=": "at most ", "=": "", ">=": "at least ", ">": "over "}

var expression = regexp.MustCompile(`(?s)^(probes: )?(\d+)s-(\d+)s (.* )?(\w+) ([<>]=?|=) (\d+(?:\.\d+)?)s?$`)

// Check is a bound on a measure. A game day also has checks that are named in words; their exported fields are zero.
type Check struct {
	Measure       string  // the key in a drill, such as ttft_p99
	From, To      float64 // in seconds
	Model, Region string  // empty for all
	Bound         float64
	OfProbes      bool // it covers a game day's own requests instead of the clients'

	what       string
	comparison string
	unit       unit
}

// Parse reads the fields What and Model of a result's check.
func Parse(what, model string) Check {
	c := Check{what: what, unit: plain}
	parts := expression.FindStringSubmatch(what)
	if parts == nil || measures[parts[5]].subject == "" {
		if strings.Contains(what, "%") {
			c.unit = percent
		}
		return c
	}
	c.OfProbes = parts[1] != ""
	c.From, c.To = number(parts[2]), number(parts[3])
	c.Measure = parts[5]
	c.comparison = comparisons[parts[6]]
	c.Bound = number(parts[7])
	c.unit = measures[c.Measure].unit
	if c.Measure != "overshoot" { // which covers all models
		c.Model = model
	}
	c.Region = strings.TrimSpace(strings.TrimPrefix(parts[4], c.Model))
	return c
}

func number(digits string) float64 {
	x, _ := strconv.ParseFloat(digits, 64) // callers pass only valid numbers
	return x
}

// Objective says what the check expects.
func (c Check) Objective() string {
	if c.Measure == "" {
		return c.what
	}
	scope := c.window()
	if c.Model != "" {
		scope = "for " + mark.Name(c.Model) + " " + scope
	}
	return fmt.Sprintf("%s, %s is %s", scope, c.subject(), c.Limit())
}

// Miss says how a model has missed the check. The note, if any, explains why the value does not count.
func (c Check) Miss(model string, value float64, note string) string {
	switch {
	case note != "":
		c.Model = ""
		return fmt.Sprintf("%s has not shown that %s: %s", mark.Name(model), c.Objective(), note)
	case c.Measure == "":
		return fmt.Sprintf("%s misses the objective that %s: it was %s", mark.Name(model), c.what, c.Value(value))
	default:
		return fmt.Sprintf("%s misses its objective %s: %s was %s, and must be %s", mark.Name(model), c.window(), c.subject(), c.Value(value), c.Limit())
	}
}

// exactDigits shows a bound as it was written, without the error of floating point.
const exactDigits = 12

// Limit returns the bound with its comparison and unit, such as "under 3 s".
func (c Check) Limit() string { return c.comparison + c.unit.format(c.Bound, exactDigits) }

// Value formats a measured value with three digits, or as many as tell it from the bound.
func (c Check) Value(x float64) string {
	digits := max(3, len(strconv.Itoa(int(x*c.unit.factor))))
	for digits < exactDigits && c.unit.format(x, digits) == c.unit.format(c.Bound, digits) {
		digits++
	}
	return c.unit.format(x, digits)
}

func (u unit) format(x float64, digits int) string {
	rounded := number(strconv.FormatFloat(x*u.factor, 'g', digits, 64))
	return strconv.FormatFloat(rounded, 'f', -1, 64) + u.suffix
}

func (c Check) window() string {
	text := fmt.Sprintf("from %.0f s to %.0f s", c.From, c.To)
	if c.OfProbes {
		return "for test requests " + text
	}
	return text
}

func (c Check) subject() string {
	return strings.ReplaceAll(measures[c.Measure].subject, "{region}", cmp.Or(c.Region, "any region"))
}
