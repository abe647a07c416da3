package onepool

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

var (
	seeds     = flag.Uint64("seeds", 0, "compare the fleet with one pool on this number of seeds")
	firstSeed = flag.Uint64("first", 1, "the first seed")
)

// A tally sums the requests that arrived after the warm-up.
type tally struct {
	duration time.Duration
	served   int
	away     int
	failed   int
}

func (s *tally) add(other tally) {
	s.duration += other.duration
	s.served += other.served
	s.away += other.away
	s.failed += other.failed
}

func (s *tally) record(request simulations.Request, now time.Duration) {
	if request.Failed {
		s.failed++
		return
	}
	s.served++
	s.duration += now - request.Arrived
	if request.Away {
		s.away++
	}
}

func (s *tally) meanSeconds() float64 { return s.duration.Seconds() / float64(s.served) }

func measure(t *testing.T, drill simulations.Drill) tally {
	t.Helper()
	var sum tally
	var world *engine.World
	observer := engine.Observer{
		Begin: func(w *engine.World) { world = w },
		Ended: func(_ uint64, request simulations.Request) {
			if request.Arrived >= drill.Warm {
				sum.record(request, world.Now())
			}
		},
	}
	if _, err := engine.Watch(t.Context(), &drill, &engine.Rhumb{}, observer); err != nil {
		t.Fatal(err)
	}
	return sum
}

func printRow(t *testing.T, title string, drill simulations.Drill) {
	t.Helper()
	var fleet, pool tally
	var ratios []float64
	for offset := range *seeds {
		drill.Seed = *firstSeed + offset
		fleetRun := measure(t, drill)
		poolRun := measure(t, withOnePool(drill))
		ratios = append(ratios, fleetRun.meanSeconds()/poolRun.meanSeconds())
		fleet.add(fleetRun)
		pool.add(poolRun)
	}
	fmt.Fprintf(t.Output(), "| %s | %.2f | %.2f ", title, fleet.meanSeconds(), pool.meanSeconds())
	fmt.Fprintf(t.Output(), "| %.2f | %.2f to %.2f ", fleet.meanSeconds()/pool.meanSeconds(), slices.Min(ratios), slices.Max(ratios))
	fmt.Fprintf(t.Output(), "| %d%% | %d, %d |\n", 100*fleet.away/max(1, fleet.served), fleet.failed, pool.failed)
}

func TestFleetAgainstOnePool(t *testing.T) {
	if *seeds == 0 {
		t.Skip("run make drill-regions")
	}
	fmt.Fprintln(t.Output(), "| Load, clients | Fleet, s | One pool, s | Ratio | By seed | Away | Errors: fleet, pool |")
	fmt.Fprintln(t.Output(), "|---|---|---|---|---|---|---|")
	for _, load := range loads {
		drill := readDrill(t, load)
		printRow(t, load+", many clients", drill)
		printRow(t, load+", one server", withOneServer(drill))
	}
}
