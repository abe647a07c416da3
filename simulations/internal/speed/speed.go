// Package speed benchmarks the virtual-time engine and the planner at increasing fleet sizes.
package speed

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// Size is the fleet size and duration of a benchmark.
type Size struct {
	Regions, Pods int // Pods is per region
	Prefixes      int // client networks
	// Warm is the time to reach steady state, and For is the measured time after that.
	Warm, For time.Duration
}

// Sizes returns the benchmark sizes, from a fleet like those in the built-in drills up to 100
// regions of 100 pods with a million client prefixes. Larger fleets run for less time, so that each
// run has a few hundred thousand requests.
func Sizes() []Size {
	const warm = 20 * time.Second // reaches steady state, because most responses take about 10 s
	return []Size{
		{3, 6, 5_000, warm, 30 * time.Minute},
		{10, 10, 20_000, warm, 5 * time.Minute},
		{30, 30, 100_000, warm, time.Minute},
		{100, 30, 300_000, warm, 20 * time.Second},
		{100, 100, 1_000_000, warm, 20 * time.Second},
	}
}

// Drill returns a drill of this size with default pods, worldwide regions, 50% load and one
// region loss.
func (s Size) Drill() (*simulations.Drill, error) {
	clouds, err := places.Clouds()
	if err != nil {
		return nil, fmt.Errorf("speed: load cloud regions: %w", err)
	}
	d := simulations.DefaultDrill()
	d.Name = fmt.Sprintf("%d-regions", s.Regions)
	d.For, d.Warm = s.Warm+s.For, s.Warm
	d.Clients.Prefixes = s.Prefixes
	model := d.World.Regions[0].Models[0]
	model.Pods = s.Pods
	d.World.Regions = nil
	for i := range s.Regions {
		d.World.Regions = append(d.World.Regions, simulations.Region{
			Name: core.RegionID(fmt.Sprintf("r%03d", i)), At: clouds[i*len(clouds)/s.Regions].Code, Agents: 1, Models: []simulations.Model{model},
		})
	}
	for i := range d.World.Directors {
		d.World.Directors[i].At = string(d.World.Regions[i].Name)
	}
	d.Timeline = []simulations.Fault{{At: s.Warm + s.For/2, Do: simulations.LoseRegion, Region: "r001"}}
	return d, d.Check()
}

// Figure is the measured cost of parallel simulations of one size in steady state. It excludes
// setup and the wait for the last requests to finish.
type Figure struct {
	Size
	Runs, Requests int
	Took           time.Duration
	// Busy is the total CPU time, or 0 if unavailable. Unlike Took, it is unaffected by other
	// load on the machine.
	Busy time.Duration
	// Peak is the peak resident memory in bytes, including setup, or 0 if unavailable.
	Peak int64
}

// Minute returns the requests simulated per wall-clock minute.
func (f Figure) Minute() float64 { return float64(f.Requests) / f.Took.Minutes() }

// Busiest returns the requests that would be simulated per minute with one dedicated CPU per
// run.
func (f Figure) Busiest() float64 {
	if f.Busy == 0 {
		return f.Minute()
	}
	return float64(f.Requests) / f.Busy.Minutes() * float64(f.Runs)
}

// Measure runs simulations in parallel with different seeds. If begin is not nil, it is called
// once all have warmed up.
func Measure(ctx context.Context, s Size, runs int, begin func()) (Figure, error) {
	debug.FreeOSMemory()
	resetPeak()
	f := Figure{Size: s, Runs: runs}
	var began time.Time
	var spent time.Duration
	var warm sync.WaitGroup
	warm.Add(runs)
	start := sync.OnceFunc(func() {
		if began, spent = time.Now(), cpuTime(); begin != nil {
			begin()
		}
	})
	ended := make([]int, runs)
	g, ctx := errgroup.WithContext(ctx)
	for i := range runs {
		g.Go(func() (err error) {
			markWarm := sync.OnceFunc(warm.Done)
			defer markWarm() // do not block the other runs if this one fails
			ended[i], err = s.run(ctx, uint64(i+1), func() { markWarm(); warm.Wait(); start() })
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return Figure{}, err
	}
	f.Took, f.Busy, f.Peak = time.Since(began), cpuTime()-spent, peak()
	for _, n := range ended {
		f.Requests += n
	}
	return f, nil
}

// run runs one simulation and returns the number of requests that ended after the warm-up.
func (s Size) run(ctx context.Context, seed uint64, warm func()) (ended int, err error) {
	d, err := s.Drill()
	if err != nil {
		return 0, err
	}
	d.Seed = seed
	whole, stop := context.WithCancel(ctx)
	defer stop()
	_, err = engine.Watch(whole, d, &engine.Rhumb{}, engine.Observer{
		Ended: func(uint64, simulations.Request) { ended++ },
		Second: func(w *engine.World) {
			switch w.Now() {
			case s.Warm:
				warm()
				ended = 0
			case s.Warm + s.For - time.Second:
				stop() // the simulation ends within one more virtual second
			}
		},
	})
	if ctx.Err() == nil && errors.Is(err, context.Canceled) {
		err = nil // canceled by stop above
	}
	return ended, err
}

// Table writes figures as a table in Markdown.
func Table(w io.Writer, all []Figure) error {
	var b strings.Builder
	b.WriteString("| regions | pods | prefixes | virtual | requests | took | requests/min (wall) | requests/min (CPU) | peak memory |\n")
	b.WriteString("|---:|---:|---:|---:|---:|---:|---:|---:|---:|\n")
	for _, f := range all {
		fmt.Fprintf(&b, "| %d | %d | %d | %s | %d | %s | %.2f M | %.2f M | %d MiB |\n",
			f.Regions, f.Regions*f.Pods, f.Prefixes, f.For, f.Requests, f.Took.Round(100*time.Millisecond),
			f.Minute()/1e6, f.Busiest()/1e6, f.Peak>>20)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// cpuTime returns the process's user and system time.
func cpuTime() time.Duration {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used) // fails only for invalid arguments
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

// resetPeak resets the peak resident memory on Linux (proc(5), clear_refs). Elsewhere it does
// nothing.
func resetPeak() { _ = os.WriteFile("/proc/self/clear_refs", []byte("5"), 0) }

// peak returns the peak resident memory since resetPeak on Linux, or 0.
func peak() int64 {
	status, _ := os.ReadFile("/proc/self/status")
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var kib int64
	_, _ = fmt.Sscan(rest, &kib)
	return kib << 10
}
