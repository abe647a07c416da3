package liverun

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/drills"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && fakes[os.Args[1]] != nil {
		panic(fakes[os.Args[1]](os.Args[2]))
	}
	goleak.VerifyTestMain(m)
}

// small is a ten-second drill in which all pods of a region crash and its gateway spills
// over.
const small = `
for: 10s
warm: 3s
world:
  regions:
    - {name: eu-west, at: aws/eu-west-1, models: [{name: llama, pods: 2, slots: 16, gpu: h100-8b}]}
    - {name: us-east, at: aws/us-east-1, models: [{name: llama, pods: 2, slots: 16, gpu: h100-8b}]}
  directors: [{name: ns1, at: eu-west}]
clients: {places: [{at: GB}, {at: US}], prefixes: 60}
load:
  - {rate: 20, answer: {median: 20}}
timeline:
  - {at: 5s, do: crash, region: us-east, for: 3s}
  - {at: 5s, do: slow, region: eu-west, pods: 1, by: 2, for: 2s}
want:
  - {errors: 0, cut_streams: 0}
`

func parse(t *testing.T, text string) *simulations.Drill {
	t.Helper()
	d, err := simulations.Parse("small.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// options returns options for a run on loopback.
func options(t *testing.T) Options {
	t.Helper()
	o := DefaultOptions()
	o.Net, o.Bin, o.Dir = "loopback", rhumbtest.Binary(t), filepath.Join(t.TempDir(), "world")
	if err := os.Mkdir(o.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return o
}

// TestLive checks that a drill passes live and sends as many requests as in virtual time.
func TestLive(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	t.Parallel()
	scaled, live, err := Run(t.Context(), options(t), parse(t, small))
	if err != nil {
		t.Fatal(err)
	}
	virtual, err := engine.Run(t.Context(), scaled, &engine.Rhumb{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if !live.Live || !live.Held() {
		t.Errorf("checks: %+v, events: %+v", live.Checks, live.Events)
	}
	if live.Requests != virtual.Requests || live.Requests == 0 {
		t.Errorf("%d requests live, %d in virtual time", live.Requests, virtual.Requests)
	}
	if live.Totals.Forwarded == 0 {
		t.Error("the gateway of the region without pods forwarded nothing")
	}
	if last := live.Seconds[len(live.Seconds)-1]; last.Slots[0] != 32 || last.Slots[1] != 32 {
		t.Errorf("slots at the end: %v, want all", last.Slots)
	}
}

// TestCanceledDrillLeavesNoProcess checks that a canceled drill leaves no process behind.
func TestCanceledDrillLeavesNoProcess(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	t.Parallel()
	o := options(t)
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
	defer cancel()
	if _, _, err := Run(ctx, o, parse(t, small)); err == nil {
		t.Error("no error")
	}
	left, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range left {
		if text, err := os.ReadFile(file); err == nil && strings.HasPrefix(string(text), o.Bin) {
			t.Errorf("%s is still running: %q", file, text)
		}
	}
}

// TestCheck checks that unsupported drills are rejected up front.
func TestCheck(t *testing.T) {
	for name, want := range map[string]string{
		"region-loss": "", "lying-region": "lie", "region-flap": "--net wan", "mixed-versions": "agents", "clock-skew": "skew",
	} {
		d, err := drills.Load(name)
		if err != nil {
			t.Fatal(err)
		}
		o := DefaultOptions()
		o.Net = "loopback"
		switch err := Check(o, d); {
		case want == "" && err != nil:
			t.Errorf("%s: %v", name, err)
		case want != "" && (!errors.Is(err, ErrCannot) || !strings.Contains(err.Error(), want)):
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
}
