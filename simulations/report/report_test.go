package report

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"flag"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
)

var (
	update   = flag.Bool("update", false, "write the golden files")
	pageFile = flag.String("page", "", "write the page to this file, to look at it")
)

// record simulates a region loss at 6 s for 4 s, with errors until failover.
func record(policy, awaits string, detection int, want ...simulations.Expectation) Run {
	d := simulations.DefaultDrill()
	d.Name, d.About, d.Rival = "small", "A region is lost.", "Others <wait>."
	d.For, d.Warm, d.Want, d.Awaits = 14*time.Second, 2*time.Second, want, awaits
	d.Timeline = []simulations.Fault{{At: 6 * time.Second, Do: simulations.LoseRegion, Region: "us", For: 4 * time.Second}}
	r := simulations.NewRecorder(d, []core.RegionID{"eu", "us"})
	for second := range 14 {
		at := time.Duration(second) * time.Second
		lost := second >= 6 && second < 10
		for i := range 20 {
			q := simulations.Request{Arrived: at + time.Duration(i)*time.Millisecond, First: time.Duration(100+i) * time.Millisecond, Region: i % 2, Sent: 1}
			if lost && q.Region == 1 {
				q.Region, q.Away, q.Forwarded = 0, true, i%4 == 1
				if second < 6+detection {
					q.Region, q.Failed, q.First, q.Sent = -1, true, 0, 0
				}
			}
			r.Request(q)
		}
		load, slots := 50.0, 100.0
		if lost {
			load, slots = 0, 0
		}
		r.Load(at, 0, 100-load+float64(second), 200)
		r.Load(at, 1, load, slots)
	}
	r.Event(6*time.Second, "%s", d.Timeline[0].String())
	r.Event(10*time.Second, "us is back </script>")
	return Run{d, r.Result(policy, false)}
}

func examples() []Run {
	errors := simulations.Expectation{From: 2 * time.Second, Errors: simulations.Bound{Op: "=", Value: 0}}
	p99 := simulations.Expectation{From: 2 * time.Second, TTFTp99: simulations.Bound{Op: "<", Value: 1.5}}
	nothing := simulations.Expectation{From: 2 * time.Second, Recovered: simulations.Bound{Op: "<", Value: 1.5}}
	return []Run{
		record(Rhumb, "", 1, p99),
		record(Rhumb, "", 1, p99, errors, nothing),
		record(Rhumb, "a faster detection", 2, p99, errors),
		record(Rhumb, "what is there", 0, p99, errors),
		record("nearest", "", 4, p99, errors),
	}
}

func TestVerdicts(t *testing.T) {
	for i, want := range []bool{true, false, true, false, true} {
		if r := examples()[i]; r.OK() != want {
			t.Errorf("%d: OK is %t: %s", i, r.OK(), r.verdict())
		}
	}
}

func TestGolden(t *testing.T) {
	for name, write := range map[string]func(io.Writer, []Run) error{"text": Text, "json": JSON, "junit.xml": JUnit} {
		var b bytes.Buffer
		if err := write(&b, examples()); err != nil {
			t.Fatal(err)
		}
		golden(t, "testdata/report."+name, b.Bytes())
	}
}

func golden(t *testing.T, name string, got []byte) {
	t.Helper()
	if *update {
		if err := os.WriteFile(name, got, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s is now\n%s", name, got)
	}
}

func TestReadableByMachines(t *testing.T) {
	var j, x bytes.Buffer
	if err := JSON(&j, examples()); err != nil || !json.Valid(j.Bytes()) {
		t.Errorf("JSON: %v", err)
	}
	var back suites
	if err := JUnit(&x, examples()); err != nil || xml.Unmarshal(x.Bytes(), &back) != nil || len(back.Suites) != 5 {
		t.Errorf("JUnit: %v, %+v", err, back)
	}
	if s := back.Suites; s[1].Failures != 2 || s[2].Skipped != 1 || s[3].Failures != 1 || s[4].Skipped != 1 || s[4].Failures != 0 {
		t.Errorf("failures and skips: %+v", s)
	}
}

// TestPage checks the content of the HTML report, not its appearance.
func TestPage(t *testing.T) {
	runs := examples()
	var b bytes.Buffer
	if err := HTML(&b, runs); err != nil {
		t.Fatal(err)
	}
	text := b.String()
	if *pageFile != "" {
		if err := os.WriteFile(*pageFile, b.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range []string{
		"A region is lost.", "Others &lt;wait&gt;.", "6 s to 10 s:</span> Loss of us", "us is back &lt;/script&gt;",
		"in 2 of 4 runs", "From 2 s to 14 s, the number of failed requests is 0", "Missed", "awaits a faster detection",
		"nearest: Objectives not met", `<th scope="row">5 s</th>`, "prefers-color-scheme: dark", "uPlot (v1.6.32)",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if bad := regexp.MustCompile(`(?:src|href)="[^#]|url\(|@import|fetch\(|ZgotmplZ`).FindString(text); bad != "" {
		t.Errorf("page contains an external reference or template error: %q", bad)
	}
	data := regexp.MustCompile(`(?s)<script type="application/json" id="runs">(.*?)</script>`).FindStringSubmatch(text)
	var plots []plot
	if len(data) != 2 || json.Unmarshal([]byte(data[1]), &plots) != nil || len(plots) != len(runs) {
		t.Fatalf("the page's data can't be read")
	}
	charts := plots[1].Charts
	waits, failed, served, load := charts[0].Series[0].Values, charts[1].Series[0].Values, charts[2].Series[0].Values, charts[3].Series[1].Values
	if len(waits) != 14 || *waits[0] < 0.11 || *waits[0] > 0.13 || *failed[6] != 50 || *served[0] != 50 || load[6] != nil || *load[0] != 50 {
		t.Errorf("data: %s", data[1])
	}
	if n := strings.Count(text, `data-chart="`); n != len(charts)*len(runs) {
		t.Errorf("the page has %d charts", n)
	}
}

// A game day cannot tell which region is nearest, so its count of 0 is no measurement.
func TestRequestsAwayAreMentionedOnlyIfCounted(t *testing.T) {
	run := examples()[0]
	for away, want := range map[int]string{0: " forwarded", 1: ", 1 away from the nearest region"} {
		run.Result.Totals.Away = away
		if got := run.counts(); !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want it to end with %q", got, want)
		}
	}
}
