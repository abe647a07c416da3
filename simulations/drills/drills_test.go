package drills

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations"
)

func TestDrills(t *testing.T) {
	names := Names()
	if len(names) < 33 || !slices.IsSorted(names) {
		t.Fatalf("drills: %v", names)
	}
	docs, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	used := map[simulations.Do]bool{}
	for _, name := range names {
		d, err := Load(name)
		if err != nil {
			t.Error(err)
			continue
		}
		source, err := Source(name)
		if err != nil || bytes.Contains(source, []byte("\nname:")) {
			t.Errorf("%s: unreadable source or redundant name key: %v", name, err)
		}
		if d.Name != name || len(d.About) < 100 || len(d.Rival) < 60 || len(d.Want) == 0 {
			t.Errorf("%s: it is named %q; about %q, rival %q, %d expectations", name, d.Name, d.About, d.Rival, len(d.Want))
		}
		// Long responses and conversations take minutes to reach a steady state, and the choice of pod
		// needs only one region.
		longest, fewest := 5*time.Minute, 3
		switch name {
		case "two-agents-untuned":
			longest = 6 * time.Minute
		case "long-reasoning", "coding-agents":
			longest = 20 * time.Minute
		case "shared-system-prompt":
			longest, fewest = 10*time.Minute, 1
		}
		if d.For < 90*time.Second || d.For > longest || len(d.World.Regions) < fewest || len(d.World.Regions) > 6 {
			t.Errorf("%s lasts %s, with %d regions", name, d.For, len(d.World.Regions))
		}
		if n := estimateRequests(d); n > 50_000 {
			t.Errorf("%s has about %.0f requests, too many to run quickly", name, n)
		}
		if !bytes.Contains(docs, []byte("(data/"+name+".yaml)")) {
			t.Errorf("README.md does not list %s", name)
		}
		for _, f := range d.Timeline {
			used[f.Do] = true
		}
	}
	// These faults need no built-in drill of their own.
	exempt := []simulations.Do{simulations.LoseResolver, simulations.Link}
	for _, do := range simulations.Dos() {
		if !used[simulations.Do(do)] && !slices.Contains(exempt, simulations.Do(do)) {
			t.Errorf("no drill has %s", do)
		}
	}
}

// estimateRequests estimates the number of requests in a drill, assuming 20 ms per token.
func estimateRequests(d *simulations.Drill) float64 {
	slots, rate := 0.0, 0.0
	for _, r := range d.World.Regions {
		for _, m := range r.Models {
			slots += float64(m.Pods * m.Slots)
		}
	}
	for _, l := range d.Load {
		rate += l.Rate + float64(l.Fill)/1000*slots/(1.4*l.Answer.Median*0.02)
	}
	return rate * d.For.Seconds()
}

func TestUnknownDrill(t *testing.T) {
	if _, err := Load("region-los"); err == nil || !strings.Contains(err.Error(), "did you mean region-loss?") {
		t.Error(err)
	}
	if _, err := Load("../drills"); err == nil {
		t.Error("Load accepted a path")
	}
}
