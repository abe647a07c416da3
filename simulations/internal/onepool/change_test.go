package onepool

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// This file compares one commit's routing with another's, on the same generated fleets and requests.

var (
	saveFile    = flag.String("save", "", "the absolute path of a file for the durations in the generated fleets")
	againstFile = flag.String("against", "", "the absolute path of a file that another commit has written with -save")
	draws       = flag.Uint64("draws", 0, "with -save or -against, changes the fleet's random choices and not its requests")
)

// savedFleet holds the mean seconds of a fleet's requests: of all together, and of each class.
type savedFleet struct {
	Mean    float64
	Classes map[string]float64
}

func runFleet(t *testing.T, seed uint64) savedFleet {
	t.Helper()
	hardware := generateHardware(seed)
	run := outcomes{}.addRun(t, generateFleet(seed, hardware), engine.Rhumb{}, engine.Variant{Draws: *draws, Hardware: hardware})
	fleet := savedFleet{Mean: run.all().mean, Classes: map[string]float64{}}
	for c, requests := range run {
		fleet.Classes[c.String()] = summarize(requests).mean
	}
	return fleet
}

// worstClass returns the class whose mean has grown by the largest factor since an earlier run, and that factor.
func (f savedFleet) worstClass(before savedFleet) (name string, ratio float64) {
	for _, c := range slices.Sorted(maps.Keys(f.Classes)) {
		if was := before.Classes[c]; was > 0 && f.Classes[c]/was > ratio {
			name, ratio = c, f.Classes[c]/was
		}
	}
	return name, ratio
}

// geometricMean returns the geometric mean of two or more ratios, and its 95% confidence interval.
func geometricMean(ratios []float64) (mean, low, high float64) {
	n := float64(len(ratios))
	var variance float64
	for _, r := range ratios {
		mean += math.Log(r) / n
	}
	for _, r := range ratios {
		variance += (math.Log(r) - mean) * (math.Log(r) - mean) / (n - 1)
	}
	student := 1.96 + 2.4/(n-1) + 3/((n-1)*(n-1)) // within 1% of Student's t from five ratios on
	margin := student * math.Sqrt(variance/n)
	return math.Exp(mean), math.Exp(mean - margin), math.Exp(mean + margin)
}

func readFleets(t *testing.T, path string) (saved map[uint64]savedFleet) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &saved)
	}
	if err != nil {
		t.Fatal(err)
	}
	for seed := *firstSeed; seed < *firstSeed+*fleets; seed++ {
		if saved[seed].Mean == 0 {
			t.Fatalf("%s lacks fleet %d: save it with the same -first and -fleets", path, seed)
		}
	}
	return saved
}

func printChange(t *testing.T, before, after map[uint64]savedFleet) {
	var ratios []float64
	slow, worst := 0, 0.0
	for _, seed := range slices.Sorted(maps.Keys(after)) {
		overall := after[seed].Mean / before[seed].Mean
		name, ratio := after[seed].worstClass(before[seed])
		ratios, worst = append(ratios, overall), max(worst, ratio)
		if ratio > usualRatio {
			slow++
		}
		if ratio > usualRatio || *show != "" {
			fmt.Fprintf(t.Output(), "fleet %d: %.3f for all, and %.2f for %s\n", seed, overall, ratio, name)
		}
	}
	mean, low, high := geometricMean(ratios)
	fmt.Fprintf(t.Output(), "Requests take %.3f of the time (95%%: %.3f to %.3f). %d of %d fleets have a class over %g, and the worst is %.2f.\n",
		mean, low, high, slow, len(ratios), usualRatio, worst)
}

func TestChangeOnGeneratedFleets(t *testing.T) {
	if *fleets == 0 || *saveFile == "" && *againstFile == "" {
		t.Skip("run make suite NAME=drill-regions with FLEETS, and -save or -against")
	}
	var before map[uint64]savedFleet
	if *againstFile != "" {
		before = readFleets(t, *againstFile)
	}
	after := map[uint64]savedFleet{}
	for seed := *firstSeed; seed < *firstSeed+*fleets; seed++ {
		after[seed] = runFleet(t, seed)
	}
	if before != nil {
		printChange(t, before, after)
	}
	if *saveFile != "" {
		text, err := json.Marshal(after)
		if err == nil {
			err = os.WriteFile(*saveFile, text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestGeometricMean(t *testing.T) {
	mean, low, high := geometricMean([]float64{0.5, 2, 1, 1, 1})
	if math.Abs(mean-1) > 1e-9 || math.Abs(low-0.544) > 0.01 || math.Abs(high-1.838) > 0.02 {
		t.Errorf("got %.3f, from %.3f to %.3f", mean, low, high)
	}
}
