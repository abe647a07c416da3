package report

import (
	"encoding/xml"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/simulations"
)

type suites struct {
	XMLName xml.Name `xml:"testsuites"`
	Suites  []suite  `xml:"testsuite"`
}

type suite struct {
	Name     string     `xml:"name,attr"`
	Tests    int        `xml:"tests,attr"`
	Failures int        `xml:"failures,attr"`
	Skipped  int        `xml:"skipped,attr"`
	Time     float64    `xml:"time,attr"` // the drill's duration in seconds, not the time that the run took
	Cases    []testcase `xml:"testcase"`
}

type testcase struct {
	Name    string   `xml:"name,attr"`
	Class   string   `xml:"classname,attr"`
	Failure *message `xml:"failure"`
	Skipped *message `xml:"skipped"`
}

type message struct {
	Text string `xml:"message,attr"`
}

// JUnit writes a testsuite per run and a testcase per check. Failed checks of baselines and of
// expected failures are reported as skipped. A drill that sets Awaits but meets its expectations
// gets an extra failing testcase.
func JUnit(w io.Writer, runs []Run) error {
	var all suites
	for _, r := range runs {
		all.Suites = append(all.Suites, r.suite())
	}
	text, err := xml.MarshalIndent(all, "", " ")
	if err != nil {
		return fmt.Errorf("write results as JUnit XML: %w", err)
	}
	_, err = fmt.Fprintf(w, "%s%s\n", xml.Header, text)
	return err
}

func (r Run) suite() suite {
	s := suite{Name: "drill." + r.Result.Drill + "." + r.Result.Policy, Time: r.Drill.For.Seconds()}
	for _, c := range r.Result.Checks {
		t := testcase{Name: c.What, Class: s.Name}
		detail := &message{"was " + checkValue(c) + ": " + checkOutcome(c)}
		switch {
		case c.Held:
		case !r.canFail():
			t.Skipped = &message{"baseline policy: " + detail.Text}
			s.Skipped++
		case r.Drill.Awaits != "":
			t.Skipped = &message{"awaits " + r.Drill.Awaits + ": " + detail.Text}
			s.Skipped++
		default:
			t.Failure = detail
			s.Failures++
		}
		s.Cases = append(s.Cases, t)
	}
	if r.canFail() && r.Result.Verdict(r.Drill) == simulations.Stale {
		s.Cases = append(s.Cases, testcase{Name: "awaits", Class: s.Name, Failure: &message{r.verdict()}})
		s.Failures++
	}
	s.Tests = len(s.Cases)
	return s
}

// checkValue formats a check's value, inferring the unit from its bound.
func checkValue(c simulations.Check) string {
	if c.Note != "" && c.Value == 0 {
		return "-"
	}
	number := strconv.FormatFloat(c.Value, 'g', 4, 64)
	if strings.HasSuffix(c.What, "s") {
		number += "s"
	}
	return number
}
