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
	onlyLoad  = flag.String("load", "", "compare only this load")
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

// watch runs a drill, and calls ended for each request that arrived after the warm-up. entered is the index of the region whose
// gateway the client reached first.
func watch(t *testing.T, drill simulations.Drill, ended func(request simulations.Request, entered int, now time.Duration)) {
	t.Helper()
	var world *engine.World
	entries := map[uint64]int{}
	observer := engine.Observer{
		Begin: func(w *engine.World) { world = w },
		Reached: func(id uint64, _ *simulations.Load, region *simulations.Region) {
			if _, hasEntered := entries[id]; !hasEntered {
				entries[id] = slices.IndexFunc(drill.World.Regions, func(r simulations.Region) bool { return r.Name == region.Name })
			}
		},
		Ended: func(id uint64, request simulations.Request) {
			if request.Arrived >= drill.Warm {
				ended(request, entries[id], world.Now())
			}
		},
	}
	if _, err := engine.Watch(t.Context(), &drill, &engine.Rhumb{}, observer); err != nil {
		t.Fatal(err)
	}
}

func measure(t *testing.T, drill simulations.Drill) (sum tally) {
	t.Helper()
	watch(t, drill, func(request simulations.Request, _ int, now time.Duration) { sum.record(request, now) })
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
		if *onlyLoad != "" && *onlyLoad != load {
			continue
		}
		drill := readDrill(t, load)
		printRow(t, load+", many clients", drill)
		printRow(t, load+", one server", withOneServer(drill))
		printRow(t, load+", even demand", withEvenDemand(drill))
	}
}
