package report

import (
	"encoding/xml"
	"fmt"
	"io"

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
	Time     float64    `xml:"time,attr"` // of the drill's own clock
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

// JUnit writes a testsuite for each run and a testcase for each of its checks. A check that
// does not hold is skipped where the drill awaits something, and where the run is a
// baseline's. A mark that is stale is a case of its own that fails.
func JUnit(w io.Writer, runs []Run) error {
	var all suites
	for _, r := range runs {
		all.Suites = append(all.Suites, r.suite())
	}
	if _, err := io.WriteString(w, xml.Header); err != nil {
		return err
	}
	e := xml.NewEncoder(w)
	e.Indent("", " ")
	if err := e.Encode(all); err != nil {
		return fmt.Errorf("write results as JUnit XML: %w", err)
	}
	_, err := io.WriteString(w, "\n")
	return err
}

func (r Run) suite() suite {
	s := suite{Name: "drill." + r.Result.Drill + "." + r.Result.Policy, Time: r.Drill.For.Seconds()}
	for _, c := range r.Result.Checks {
		t := testcase{Name: c.What, Class: s.Name}
		said := &message{"was " + was(c) + ": " + held(c)}
		switch {
		case c.Held:
		case !r.judged():
			t.Skipped = &message{"baseline policy: " + said.Text}
		case r.Drill.Awaits != "":
			t.Skipped = &message{"awaits " + r.Drill.Awaits + ": " + said.Text}
		default:
			t.Failure = said
		}
		s.Cases = append(s.Cases, t)
	}
	if r.judged() && r.Result.Verdict(r.Drill) == simulations.Stale {
		s.Cases = append(s.Cases, testcase{Name: "awaits", Class: s.Name, Failure: &message{r.verdict()}})
	}
	s.Tests = len(s.Cases)
	for _, c := range s.Cases {
		if c.Failure != nil {
			s.Failures++
		}
		if c.Skipped != nil {
			s.Skipped++
		}
	}
	return s
}
