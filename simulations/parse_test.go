package simulations

import (
	"flag"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestDefaultDrill(t *testing.T) {
	d := DefaultDrill()
	if err := d.Check(); err != nil {
		t.Fatal(err)
	}
	empty, err := Parse("default.yaml", nil)
	if err != nil || !reflect.DeepEqual(d, empty) {
		t.Errorf("an empty file: %+v, %v; want %+v", empty, err, d)
	}
	if n := len(d.World.Directors); n != 3 || d.World.Directors[1] != (Director{Name: "ns2", At: "us"}) {
		t.Errorf("directors: %+v", d.World.Directors)
	}
	if l := d.Load[0]; l.Model != "llama" || l.Fill != 500 || l.Streams != 1000 || l.Prompt != (Lengths{500, 1}) || l.Answer != (Lengths{150, 0.8}) {
		t.Errorf("load: %+v", l)
	}
}

// whole has every key that a drill can have, and every kind of fault.
const whole = "testdata/whole.yaml"

func TestParseWhole(t *testing.T) {
	data, err := os.ReadFile(whole)
	if err != nil {
		t.Fatal(err)
	}
	d, err := Parse(whole, data)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Check(); err != nil {
		t.Error(err)
	}
	roundTrip(t, d)
	for _, takes := range Faults {
		if !strings.Contains(string(data), "do: "+string(takes.Do)) {
			t.Errorf("%s has no %s", whole, takes.Do)
		}
	}
	if f := d.Timeline[0]; f.At != 31*time.Second || f.Do != LoseRegion || f.Region != "us" || f.For != 20*time.Second {
		t.Errorf("the first fault is %+v", f)
	}
	if got, want := d.Want[0], (Expectation{
		From: 33 * time.Second, To: time.Minute, Region: "us",
		TTFTp50: Bound{"<", 0.2}, TTFTp99: Bound{"<=", 1.5}, Errors: Bound{"=", 0}, Share: Bound{"<=", 0.01}, Cut: Bound{"<=", 3},
		Overshoot: Bound{"<", 1.1}, Recovered: Bound{"<", 90}, Served: Bound{">=", 0.3}, Turns: Bound{"<=", 1}, Repeated: Bound{"<=", 1.1},
	}); got != want {
		t.Errorf("the first expectation is\n%+v, want\n%+v", got, want)
	}
	if m := d.World.Regions[0]; m.Autoscale == nil || m.Autoscale.Target != 650 || m.Models[0].Slots != 8 {
		t.Errorf("the first region is %+v", m)
	}
	if r := d.Clients.Resolvers[1]; r.Kind != "prefetching" || r.Clients != 0 || r.Stale != time.Hour {
		t.Errorf("resolver preset with overrides: %+v", r)
	}
}

// roundTrip encodes a drill and parses it again.
func roundTrip(t *testing.T, d *Drill) {
	t.Helper()
	data, err := d.YAML()
	if err != nil {
		t.Fatal(err)
	}
	back, err := Parse(d.Name+".yaml", data)
	if err != nil {
		t.Fatalf("%v\nof\n%s", err, data)
	}
	if !reflect.DeepEqual(d, back) {
		t.Fatalf("read back, another drill:\n%+v\n%+v\nof\n%s", back.Timeline, back.Want, data)
	}
}

func TestShortFile(t *testing.T) {
	d, err := Parse("dir/short.yaml", []byte("world:\n  regions:\n    - {name: a, at: IE, models: [{name: m}]}\nload:\n  - rate: 5\n"))
	if err != nil {
		t.Fatal(err)
	}
	if d.Name != "short" || d.Load[0].Model != "m" || d.Load[0].Fill != 0 || len(d.World.Directors) != 1 || d.World.Regions[0].Models[0] != (Model{Name: "m", Pods: 4, Slots: 32, GPU: "h100x2-70b"}) {
		t.Errorf("%+v", d)
	}
	if at, err := d.Locate("a"); err != nil || at == (core.Location{}) {
		t.Errorf("a is at %v, %v", at, err)
	}
	roundTrip(t, d)
}

var update = flag.Bool("update", false, "rewrite the golden files")

// TestMistakes compares the errors for invalid drills with testdata/mistakes.txt.
func TestMistakes(t *testing.T) {
	const name, between, below = "testdata/mistakes.txt", "\n====\n", "\n----\n"
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	mistakes := strings.Split(strings.TrimSuffix(string(data), "\n"), between)
	for i, mistake := range mistakes[1:] {
		text, want, _ := strings.Cut(mistake, below)
		_, err := Parse("x.yaml", []byte(text+"\n"))
		if err == nil {
			t.Errorf("no error for\n%s", text)
			continue
		}
		if !*update && err.Error() != want {
			t.Errorf("for\n%s\ngot\n%s\nwant\n%s", text, err, want)
		}
		for _, line := range strings.Split(err.Error(), "\n") {
			if !strings.Contains(line, "; ") || !strings.HasPrefix(line, "x.yaml:") {
				t.Errorf("error lacks a position or remedy: %s", line)
			}
		}
		mistakes[i+1] = text + below + err.Error()
	}
	if *update {
		if err := os.WriteFile(name, []byte(strings.Join(mistakes, between)+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCheckDrillBuiltInCode(t *testing.T) {
	for want, change := range map[string]func(*Drill){
		"name: is empty":                                       func(d *Drill) { d.Name = "" },
		"timeline[0]: crash needs region":                      func(d *Drill) { d.Timeline = []Fault{{Do: Crash}} },
		"timeline[0].share: does not apply to crash":           func(d *Drill) { d.Timeline = []Fault{{Do: Crash, Region: "eu", Share: 1}} },
		"want[0].errors: is not a valid bound":                 func(d *Drill) { d.Want = []Expectation{{From: d.Warm, Errors: Bound{"~", 1}}} },
		"want[0].ttft_p50: is not a valid bound on a duration": func(d *Drill) { d.Want = []Expectation{{From: d.Warm, TTFTp50: Bound{"<", -1}}} },
		"for: is 0s; use a duration from 1s":                   func(d *Drill) { d.For = 0 },
		"world.regions[1].name: \"eu\" is already in use":      func(d *Drill) { d.World.Regions[1].Name = "eu" },
	} {
		d := DefaultDrill()
		change(d)
		if err := d.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	files, _ := filepath.Glob("drills/data/*.yaml")
	for _, name := range append(files, whole) {
		data, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	f.Add([]byte("want: [{errors: \"<=1\", ttft_p50: 0}]"))
	f.Fuzz(func(t *testing.T, data []byte) {
		d, err := Parse("fuzz.yaml", data)
		if err != nil {
			return
		}
		if err := d.Check(); err != nil {
			t.Fatalf("parsed drill fails validation: %v", err)
		}
		roundTrip(t, d)
	})
}

func TestEmptyItemAddsNoLoad(t *testing.T) {
	_, err := Parse("stray.yaml", []byte("load:\n  - {fill: 0.5}\n  -\n"))
	if err == nil || !strings.Contains(err.Error(), "stray.yaml:3: load[1]: has no value") {
		t.Errorf("got %v, want an error about line 3", err)
	}
}
