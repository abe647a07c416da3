package engine

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// traceDrill returns a drill that replays one request every 200 ms, with 100 tokens in and 40 out.
func traceDrill(t *testing.T, how, timeline string) string {
	t.Helper()
	var b strings.Builder
	b.WriteString("t_ms,in_tok,out_tok\n")
	for i := range 50 {
		fmt.Fprintf(&b, "%d,100,40\n", i*200)
	}
	return fmt.Sprintf(`
for: 90s
world:
  regions:
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, slots: 8}]}
clients: {places: [{at: IE}, {at: US}]}
load: [{shape: trace, trace: %q%s}]
timeline: [%s]
`, writeDataFile(t, b.String()), how, timeline)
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
		r := run(t, parse(t, traceDrill(t, c.how, c.timeline)), &Rhumb{})
		if got := float64(asked(r, 30, 90)) / 60; math.Abs(got-c.want) > c.want/8 {
			t.Errorf("%q, %q: %.1f requests a second, want %g", c.how, c.timeline, got, c.want)
		}
	}
	r := run(t, parse(t, traceDrill(t, ", fill: 0.5", "")), &Rhumb{})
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

// newWorld builds a world that reads its own files.
func newWorld(d *simulations.Drill, p Policy) (*World, error) {
	return new(Files).newWorld(d, p, gpu.Hardware{})
}

// writeDataFile writes a temporary file and returns its path.
func writeDataFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "data")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Prompts of 5,120 tokens take over 400 ms to prefill, unless most of their blocks are cached.
func TestTracePrefixesAreCached(t *testing.T) {
	medianTTFT := func(firstID func(request int) int) time.Duration {
		var b strings.Builder
		for i := range 100 {
			fmt.Fprintf(&b, `{"timestamp": %d, "input_length": 5120, "output_length": 5, "hash_ids": [%d,1,2,3,4,5,6,7,8,%d]}`+"\n", i*1000, firstID(i), 100+i)
		}
		return run(t, parse(t, fmt.Sprintf(`
for: 40s
world: {regions: [{name: eu, at: aws/eu-west-1, models: [{name: llama, pods: 1}]}]}
clients: {places: [{at: eu}]}
load: [{shape: trace, trace: %q}]
`, writeDataFile(t, b.String()))), &Rhumb{}).Totals.P50
	}
	shared, distinct := medianTTFT(func(int) int { return 0 }), medianTTFT(func(i int) int { return 1000 + i })
	if distinct-shared < 300*time.Millisecond {
		t.Errorf("median TTFT is %v with shared prefixes and %v without", shared, distinct)
	}
}

func TestFilesCheck(t *testing.T) {
	const fleet = "world: {regions: [{name: eu, at: azure/westeurope}], network: {matrix: %q}}\nclients: {places: [{at: azure/eastus}]}\n"
	for _, c := range []struct{ drill, file, want string }{
		{fleet, "eastus,westeurope,80\n", "[] <nil>"},
		{fleet, "eastus,japaneast,160\n", "has no RTT between the drill's locations"},
		{"load: [{shape: trace, trace: %q, shared: {turns: 3}}]", "t_ms,in_tok,out_tok,hash_ids\n0,9,9,1\n900,9,9,1\n", "load[0].shared is ignored"},
		{"load: [{shape: trace, trace: %q}]", "t_ms,in_tok,out_tok\n0,9,9\n0.001,9,9\n", "check the unit of its times"},
	} {
		got := fmt.Sprint(new(Files).Check(parse(t, fmt.Sprintf(c.drill, writeDataFile(t, c.file)))))
		if !strings.Contains(got, c.want) {
			t.Errorf("%q: got %s, want %s", c.file, got, c.want)
		}
	}
}
