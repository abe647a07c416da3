package scorecard

import (
	"flag"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/internal/racetest"
	"github.com/rhumb-lb/rhumb/simulations/engine/trace"
)

var (
	firstSeed  = flag.Uint64("first", 1, "the first seed")
	seeds      = flag.Int("seeds", 10, "the number of workloads")
	traceFiles = flag.String("traces", "", "a list of trace files, separated as in PATH")
)

const maxToTuned = 1.1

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

func TestScorecard(t *testing.T) {
	racetest.SkipSlow(t, "each workload runs in one goroutine")
	cards, traces := make([]Card, *seeds), readTraces(t)
	var runs errgroup.Group
	runs.SetLimit(runtime.GOMAXPROCS(0))
	for i := range cards {
		runs.Go(func() error {
			cards[i] = Score(Generate(*firstSeed+uint64(i), traces...))
			return nil
		})
	}
	_ = runs.Wait()
	var toPlain, toTuned []float64
	var faulty, redrawn, failures int
	var needless float64
	for _, card := range cards {
		toPlain, toTuned = append(toPlain, card.ToPlain), append(toTuned, card.ToTuned)
		needless = max(needless, card.Needless)
		failures += card.Failures
		if card.Redrawn {
			redrawn++
		}
		if len(card.Faults) > 0 {
			faulty++
			t.Errorf("%v\n%s", card.Workload, strings.Join(card.Faults, "\n"))
		}
	}
	t.Logf("%d of %d workloads break a bound, and %d on their first draw; "+
		"durations are %.3f of least connections and %.3f of true slots; %d calls fail; copies add up to %.1f%%",
		faulty, len(cards), redrawn, geometricMean(toPlain), geometricMean(toTuned), failures, 100*needless)
	if geometricMean(toTuned) > maxToTuned {
		t.Errorf("durations are over %v of true slots", maxToTuned)
	}
}
