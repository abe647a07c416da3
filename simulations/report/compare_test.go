package report

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/simulations"
)

func TestCompare(t *testing.T) {
	calm := record(Rhumb, "", 0)
	calm.Drill.Name, calm.Drill.Timeline = "calm", nil
	runs := []Run{record(Rhumb, "", 2), record(Rhumb, "", 4), record("nearest", "", 1), record("nearest", "", 1), record("blind", "", 8), record("blind", "", 8), calm}
	for i := range runs {
		if runs[i].Result.Policy == "blind" {
			runs[i].Result.Totals.Recovered = simulations.Never
		}
	}
	var b bytes.Buffer
	if err := Compare(&b, runs); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"### small\n\nA region is lost.\n",
		"| policy | errors % | cut % | late % | TTFT p50 ms | TTFT p99 ms | overshoot | recovered s | turns | away % |\n|---|---:|---:|---:|---:|---:|---:|---:|---:|---:|\n",
		"### All drills together\n",
		"| nearest | 4.17 | 0.00 |",
		"| rhumb | 12.50 ± 52.94 | 0.00 ± 0.00 |", // of 240, 20 and 40 failed: Student's 12.706 times 4.17
		"| nearest | 4.17 ± 0.00 |",
		"| 3 ± 13 |",
		"| never |",
		"### calm\n",
		"| – |",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
	if strings.Contains(b.String(), "Better than Rhumb") {
		t.Errorf("overlapping intervals were reported as a difference:\n%s", b.String())
	}
	b.Reset()
	if err := Compare(&b, []Run{record(Rhumb, "", 4), record("nearest", "", 1)}); err != nil || !strings.Contains(b.String(), "Better than Rhumb in *errors %*: nearest.") {
		t.Errorf("%v: %s", err, b.String())
	}
}
