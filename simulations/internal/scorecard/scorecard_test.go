package scorecard

import (
	"flag"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations/engine/trace"
)

var (
	firstSeed  = flag.Uint64("first", 1, "the first seed")
	seeds      = flag.Int("seeds", 10, "the number of workloads")
	traceFiles = flag.String("traces", "", "a list of trace files, separated as in PATH")
)

const (
	maxToTuned = 1.1

	// maxFaultyPercent of the workloads may break a bound. All of those are printed.
	maxFaultyPercent = 2
)

func readTraces(t *testing.T) (traces []*trace.Trace) {
	for _, path := range filepath.SplitList(*traceFiles) {
		read, err := trace.Read(path)
		if err != nil {
			t.Fatal(err)
		}
		traces = append(traces, read)
	}
	return traces
}

// forEachWorkload returns the result of judge for each workload that the flags select.
func forEachWorkload[T any](t *testing.T, judge func(Workload) T) []T {
	traces := readTraces(t)
	return forEachSeed(*seeds, func(seed uint64) T { return judge(Generate(seed, traces...)) })
}

func forEachSeed[T any](count int, judge func(seed uint64) T) []T {
	results := make([]T, count)
	var runs errgroup.Group
	runs.SetLimit(runtime.GOMAXPROCS(0))
	for i := range results {
		runs.Go(func() error {
			results[i] = judge(*firstSeed + uint64(i))
			return nil
		})
	}
	_ = runs.Wait()
	return results
}

func TestScorecard(t *testing.T) {
	slowtest.SkipSlow(t, "each workload runs in one goroutine")
	cards := forEachWorkload(t, Score)
	toLLMD := map[Sizes][]float64{}
	var toPlain, toTuned []float64
	var faulty, redrawn, failures int
	var needless float64
	for _, card := range cards {
		toPlain, toTuned = append(toPlain, card.ToPlain), append(toTuned, card.ToTuned)
		needless = max(needless, card.Needless)
		failures += card.Failures
		if card.ToLLMD > 0 {
			toLLMD[card.Workload.Sizes] = append(toLLMD[card.Workload.Sizes], card.ToLLMD)
		}
		if card.Redrawn {
			redrawn++
		}
		if len(card.Faults) > 0 {
			faulty++
			t.Logf("%v\n%s", card.Workload, strings.Join(card.Faults, "\n"))
		}
	}
	t.Logf("%d of %d workloads break a bound, and %d on their first draw; "+
		"durations are %.3f of least connections and %.3f of true slots; %d calls fail; copies add up to %.1f%%",
		faulty, len(cards), redrawn, geometricMean(toPlain), geometricMean(toTuned), failures, 100*needless)
	for _, sizes := range slices.Sorted(maps.Keys(toLLMD)) {
		t.Logf("%s: durations are %.3f of %s, in %d workloads", sizes, geometricMean(toLLMD[sizes]), LLMDRule, len(toLLMD[sizes]))
	}
	if 100*faulty > maxFaultyPercent*len(cards) {
		t.Errorf("over %d%% of the workloads break a bound", maxFaultyPercent)
	}
	if geometricMean(toTuned) > maxToTuned {
		t.Errorf("durations are over %v of true slots", maxToTuned)
	}
}
