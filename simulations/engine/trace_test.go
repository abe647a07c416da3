package engine

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// tracing returns a drill that replays one request every 200 ms, with 100 tokens in and 40 out.
func tracing(t *testing.T, how, timeline string) string {
	t.Helper()
	var b strings.Builder
	b.WriteString("t_ms,in_tok,out_tok\n")
	for i := range 50 {
		fmt.Fprintf(&b, "%d,100,40\n", i*200)
	}
	path := filepath.Join(t.TempDir(), "trace.csv")
	if err := os.WriteFile(path, []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf(`
for: 90s
world:
  regions:
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, slots: 8}]}
clients: {places: [{at: IE}, {at: US}]}
load: [{shape: trace, trace: %q%s}]
timeline: [%s]
`, path, how, timeline)
}

func TestTrace(t *testing.T) {
	for _, c := range []struct {
		how, timeline string
		want          float64 // requests per second after 30 s
	}{
		{"", "", 5},
		{", rate: 20", "", 20},
		{"", "{at: 20s, do: surge, by: 3, near: IE}", 10},
		{"", "{at: 20s, do: surge, by: 3}", 15},
	} {
		r := run(t, parse(t, tracing(t, c.how, c.timeline)), &Rhumb{})
		if got := float64(asked(r, 30, 90)) / 60; math.Abs(got-c.want) > c.want/8 {
			t.Errorf("%q, %q: %.1f requests a second, want %g", c.how, c.timeline, got, c.want)
		}
	}
	r := run(t, parse(t, tracing(t, ", fill: 0.5", "")), &Rhumb{})
	load := 0.0
	for _, s := range r.Seconds[30:90] {
		load += s.Load[0] / s.Slots[0] / 60
	}
	if math.Abs(load-0.5) > 0.05 {
		t.Errorf("the slots are %.2f full, want half", load)
	}
}

func TestMissingTraceFile(t *testing.T) {
	d := parse(t, "load: [{shape: trace, trace: nowhere.csv}]\n")
	_, err := newWorld(d, &Rhumb{})
	if err == nil || !strings.Contains(err.Error(), "load[0].trace") || !strings.Contains(err.Error(), "nowhere.csv") {
		t.Error(err)
	}
}
