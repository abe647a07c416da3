// Package campaign runs combinations of drills, policies and seeds in parallel.
package campaign

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/baseline"
	"github.com/rhumb-lb/rhumb/simulations/engine"
	"github.com/rhumb-lb/rhumb/simulations/report"
)

// Options selects the runs of a campaign. Drills is required.
type Options struct {
	Drills []*simulations.Drill
	// Policies holds names for [baseline.ByName]. The default is Rhumb only.
	Policies []string
	// Seeds is the number of consecutive seeds to run, starting at each drill's own. The
	// default is 1.
	Seeds int
	// Workers is the number of parallel runs. The default is GOMAXPROCS.
	Workers int
	// Files, if not nil, holds traces and matrices that have already been read.
	Files *engine.Files
	// Progress, if not nil, is called periodically. Calls are serialized.
	Progress func(Progress)
}

// Progress reports how far a campaign has advanced.
type Progress struct {
	Runs, Ended int           // total and finished runs
	Now         string        // drill that reported most recently
	Virtual     time.Duration // virtual time reached by that drill
	Done        float64       // fraction of all virtual time completed
}

// job is one run.
type job struct {
	drill  *simulations.Drill
	policy string
	at     time.Duration // virtual time reached
}

// Run runs the campaign and returns the results ordered by drill, policy and seed.
func Run(ctx context.Context, o Options) ([]report.Run, error) {
	jobs, err := o.jobs()
	if err != nil {
		return nil, err
	}
	files := cmp.Or(o.Files, new(engine.Files))
	progress := progressReporter{jobs: jobs, callback: o.Progress}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(cmp.Or(o.Workers, runtime.GOMAXPROCS(0)))
	out := make([]report.Run, len(jobs))
	for i, j := range jobs {
		g.Go(func() error {
			policy, err := baseline.ByName(j.policy)
			if err != nil {
				return err
			}
			result, err := files.Run(ctx, j.drill, policy, func(at time.Duration) { progress.update(j, at) })
			if err != nil {
				return fmt.Errorf("drill %s, policy %s, seed %d: %w", j.drill.Name, j.policy, j.drill.Seed, err)
			}
			out[i] = report.Run{Drill: j.drill, Result: result}
			progress.update(j, j.drill.For)
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return out, nil
}

func (o *Options) jobs() ([]*job, error) {
	policies := o.Policies
	if len(policies) == 0 {
		policies = []string{report.Rhumb}
	}
	var jobs []*job
	for _, d := range o.Drills {
		for _, p := range policies {
			if _, err := baseline.ByName(p); err != nil {
				return nil, err
			}
			for i := range max(1, o.Seeds) {
				seeded := *d
				seeded.Seed += uint64(i)
				jobs = append(jobs, &job{drill: &seeded, policy: p})
			}
		}
	}
	return jobs, nil
}

// progressReporter aggregates and serializes progress from parallel runs.
type progressReporter struct {
	mu       sync.Mutex
	jobs     []*job
	callback func(Progress)
}

func (t *progressReporter) update(j *job, at time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	j.at = at
	if t.callback == nil {
		return
	}
	p := Progress{Runs: len(t.jobs), Now: j.drill.Name, Virtual: at}
	var all, done time.Duration
	for _, j := range t.jobs {
		all += j.drill.For
		done += j.at
		if j.at == j.drill.For {
			p.Ended++
		}
	}
	p.Done = float64(done) / float64(all)
	t.callback(p)
}

// Collect tunes the garbage collector. It sets GOGC to 400 and the memory limit to limit bytes,
// unless the environment sets them. With Go's defaults, simulations spend a fifth of their time in
// garbage collection.
func Collect(limit int64) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(limit)
	}
}
