// Package speed measures how fast the engine is in virtual time, in worlds that grow.
package speed

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// Size is how large a world is, and for how long it runs.
type Size struct {
	Regions, Pods int // in each region
	Prefixes      int // of clients
	// Warm is until pods, caches and connections are as full as they will be, and For how
	// long it is measured from then on.
	Warm, For time.Duration
}

// Sizes grow from the drills that the binary carries to a hundred regions of a hundred pods
// with a million networks of clients. What is larger runs for less time, so that each makes
// some hundred thousand requests.
func Sizes() []Size {
	const warm = 20 * time.Second // twice as long as most answers take
	return []Size{
		{3, 6, 5_000, warm, 30 * time.Minute},
		{10, 10, 20_000, warm, 5 * time.Minute},
		{30, 30, 100_000, warm, time.Minute},
		{100, 30, 300_000, warm, 20 * time.Second},
		{100, 100, 1_000_000, warm, 20 * time.Second},
	}
}

// Drill is a world of the size, half full, in which a region is lost: pods of the kind and
// slots that drills have by default, regions all over the earth.
func (s Size) Drill() (*simulations.Drill, error) {
	clouds, err := places.Clouds()
	if err != nil {
		return nil, fmt.Errorf("speed: %w", err)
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
			Name: regions.ID(fmt.Sprintf("r%03d", i)), At: clouds[i*len(clouds)/s.Regions].Code, Agents: 1, Models: []simulations.Model{model},
		})
	}
	for i := range d.World.Directors {
		d.World.Directors[i].At = string(d.World.Regions[i].Name)
	}
	d.Timeline = []simulations.Fault{{At: s.Warm + s.For/2, Do: simulations.LoseRegion, Region: "r001"}}
	return d, d.Check()
}

// Figure is what runs of one size cost, as many side by side as there are processors. It is
// of the time in which they are in full swing: without the making of the worlds, and
// without the last answers, which are waited for while nobody comes.
type Figure struct {
	Size
	Runs, Requests int
	Took           time.Duration
	// Busy is what the processors spent on it, all together: the same on a machine that has
	// much else to do, where Took is not. 0 where the system does not tell.
	Busy time.Duration
	// Peak is the process's largest memory from the making of the worlds on, in bytes; 0
	// where the system does not tell.
	Peak int64
}

// Minute is how many requests are simulated in a minute by the clock.
func (f Figure) Minute() float64 { return float64(f.Requests) / f.Took.Minutes() }

// Busiest is how many requests are simulated in a minute of as many processors as there are
// runs.
func (f Figure) Busiest() float64 {
	if f.Busy == 0 {
		return f.Minute()
	}
	return float64(f.Requests) / f.Busy.Minutes() * float64(f.Runs)
}

// Measure runs a size so many times with as many seeds. Begin, if not nil, is called when
// all of them are in full swing.
func Measure(ctx context.Context, s Size, runs int, begin func()) (Figure, error) {
	debug.FreeOSMemory()
	forgetPeak()
	f := Figure{Size: s, Runs: runs}
	var began time.Time
	var spent time.Duration
	var warm sync.WaitGroup
	warm.Add(runs)
	start := sync.OnceFunc(func() {
		if began, spent = time.Now(), busy(); begin != nil {
			begin()
		}
	})
	ended := make([]int, runs)
	g, ctx := errgroup.WithContext(ctx)
	for i := range runs {
		g.Go(func() (err error) {
			here := sync.OnceFunc(warm.Done)
			defer here() // lest the others wait for one that failed
			ended[i], err = s.run(ctx, uint64(i+1), func() { here(); warm.Wait(); start() })
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return Figure{}, err
	}
	f.Took, f.Busy, f.Peak = time.Since(began), busy()-spent, peak()
	for _, n := range ended {
		f.Requests += n
	}
	return f, nil
}

// run runs a world until its time is up, and counts the requests that ended since it was
// warm.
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
				stop() // the next second is the last
			}
		},
	})
	if ctx.Err() == nil && errors.Is(err, context.Canceled) {
		err = nil // it was stopped here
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

// busy is the processors' time that the process has had, as Linux tells it: user's and
// system's, in hundredths of a second, behind the name in brackets (proc(5), stat).
func busy() time.Duration {
	stat, err := os.ReadFile("/proc/self/stat")
	_, rest, ok := strings.Cut(string(stat), ") ")
	words := strings.Fields(rest)
	if err != nil || !ok || len(words) < 13 {
		return 0
	}
	user, _ := strconv.ParseInt(words[11], 10, 64)
	system, _ := strconv.ParseInt(words[12], 10, 64)
	return time.Duration(user+system) * 10 * time.Millisecond
}

// forgetPeak has Linux count the largest memory anew (proc(5), clear_refs); elsewhere it
// is nothing.
func forgetPeak() { _ = os.WriteFile("/proc/self/clear_refs", []byte("5"), 0) }

// peak is the largest memory since, as Linux tells it.
func peak() int64 {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	kib, err := strconv.ParseInt(strings.Fields(rest + " 0")[0], 10, 64)
	if err != nil {
		return 0
	}
	return kib << 10
}
