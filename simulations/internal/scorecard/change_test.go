package scorecard

import (
	"encoding/json"
	"flag"
	"os"
	"testing"
)

var (
	saveFile    = flag.String("save", "", "a file for the durations of the workloads; those of the mixtures are written beside it")
	againstFile = flag.String("against", "", "a file that another commit has written with -save")
	changeDraws = flag.Int("draws", 3, "the sets of calls for each mixture, and for each workload with -save and -against")
)

// A change may make maxFaultyPercent of the workloads slower than slowerRatio, and none slower than slowestRatio.
const (
	slowerRatio  = 1.1
	slowestRatio = 1.25
)

// duration is the geometric mean of the mean durations of a workload's classes, with default settings.
type duration struct {
	Workload string
	Draws    int
	Seconds  float64
}

func measureDuration(w Workload) duration {
	all := &run{Workload: w}
	for range *changeDraws {
		all.outcomes = append(all.outcomes, simulate(w, Untuned).outcomes...)
		w.Seed += 1 << 32
	}
	var means []float64
	for _, class := range all.classes() {
		means = append(means, class.mean().Seconds())
	}
	return duration{all.String(), *changeDraws, geometricMean(means)}
}

// TestScorecardChange compares two commits on the same workloads.
func TestScorecardChange(t *testing.T) {
	if *saveFile == "" && *againstFile == "" {
		t.Skip("make scorecard runs this if ARGS has -save or -against")
	}
	durations := forEachWorkload(t, measureDuration)
	if *againstFile != "" {
		compareDurations(t, durations, readResults[duration](t, *againstFile))
	}
	if *saveFile != "" {
		saveResults(t, *saveFile, durations)
	}
}

func saveResults[T any](t *testing.T, path string, results []T) {
	data, err := json.Marshal(results)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

func readResults[T any](t *testing.T, path string) (results []T) {
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(data, &results); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return results
}

func compareDurations(t *testing.T, after, before []duration) {
	var ratios []float64
	slower := 0
	for i, d := range after {
		if i >= len(before) || d.Workload != before[i].Workload || d.Draws != before[i].Draws {
			t.Fatalf("%s lacks %s; use the flags with which it was saved", *againstFile, d.Workload)
		}
		ratio := d.Seconds / before[i].Seconds
		ratios = append(ratios, ratio)
		if ratio > slowerRatio {
			slower++
			t.Logf("%.2f times as slow: %s", ratio, d.Workload)
		}
		if ratio > slowestRatio {
			t.Errorf("that workload is over %v times as slow", slowestRatio)
		}
	}
	t.Logf("durations are %.3f of the saved ones; %d of %d workloads are over %v", geometricMean(ratios), slower, len(after), slowerRatio)
	if 100*slower > maxFaultyPercent*len(after) {
		t.Errorf("over %d%% of the workloads are slower", maxFaultyPercent)
	}
}
