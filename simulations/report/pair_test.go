package report

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations"
)

// pair is a drill whose live run took longer, and lost requests.
func pair() Pair {
	d := simulations.DefaultDrill()
	d.Name = "small"
	checks := func(ttft, errors, overshoot float64) []simulations.Check {
		return []simulations.Check{
			{What: "1s-2s ttft_p99 < 3s", Value: ttft, Held: true}, {What: "1s-2s errors = 0", Value: errors, Held: errors == 0},
			{What: "1s-2s overshoot <= 1.1", Value: overshoot, Held: true},
		}
	}
	virtual := &simulations.Result{Policy: Rhumb, Checks: checks(1, 0, 0.9), Totals: simulations.Totals{Requests: 100, P50: 200 * time.Millisecond}}
	live := &simulations.Result{
		Policy: Rhumb, Live: true, Checks: checks(1.25, 3, 1.09), Notes: []string{"scale 0.5"},
		Totals: simulations.Totals{Requests: 100, P50: 600 * time.Millisecond, Errors: 3},
	}
	return Pair{d, virtual, live}
}

func TestPairs(t *testing.T) {
	var out strings.Builder
	if err := Pairs(&out, []Pair{pair()}); err != nil {
		t.Fatal(err)
	}
	words := strings.Join(strings.Fields(out.String()), " ")
	for _, want := range []string{
		"virtual held, live failed",
		"responses begin is under 3 s 1s 1.25s +250 ms (+25 %) yes", // within 300 ms
		"failed requests is 0 0 3 ! +3 NO",
		"any region is at most 110% 90.0 % 109.0 % +19.0 points (+21 %) NO",
		"TTFT p50 200ms 600ms +400 ms (+200 %) NO",
		"failed 0.0 % 3.0 % +3.0 points yes", // three points
		"(scale 0.5)",
	} {
		if !strings.Contains(words, want) {
			t.Errorf("no %q in:\n%s", want, out.String())
		}
	}
}

func TestPairsTable(t *testing.T) {
	var out strings.Builder
	if err := PairsTable(&out, []Pair{pair()}); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(out.String()) {
		if strings.Count(line, "|") != 10 {
			t.Errorf("row has the wrong number of columns: %s", line)
		}
	}
	if want := "| 7 of 10 | 1s-2s errors = 0: 0, 3; "; !strings.Contains(out.String(), want) {
		t.Errorf("no %q in:\n%s", want, out.String())
	}
}
