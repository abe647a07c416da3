// Package campaign runs many drills: each by several policies and with several seeds,
// as many side by side as there are processors.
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

// Options say what is run. Drills are required.
type Options struct {
	Drills []*simulations.Drill
	// Policies are who directs, as [baseline.ByName] knows them; Rhumb alone if empty.
	Policies []string
	// Seeds is with how many seeds each is run, the drill's own and those after it; 1 if 0.
	Seeds int
	// Workers is how many run side by side; as many as there are processors if 0.
	Workers int
	// Progress, if not nil, is told now and then how far all of it is. Calls don't overlap.
	Progress func(Progress)
}

// Progress is how far a campaign is.
type Progress struct {
	Runs, Ended int           // all of them, and those that have ended
	Now         string        // the drill that told last
	Virtual     time.Duration // and how far that is
	Done        float64       // of all virtual time, from 0 to 1
}

// job is one run.
type job struct {
	drill  *simulations.Drill
	policy string
	at     time.Duration // how far it is
	out    report.Run
}

// Run runs all, in the order of drills, policies and seeds, and gives what came out in
// that order.
func Run(ctx context.Context, o Options) ([]report.Run, error) {
	jobs, err := o.jobs()
	if err != nil {
		return nil, err
	}
	told := telling{jobs: jobs, tell: o.Progress}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(cmp.Or(o.Workers, runtime.GOMAXPROCS(0)))
	for _, j := range jobs {
		g.Go(func() error {
			policy, err := baseline.ByName(j.policy)
			if err != nil {
				return err
			}
			result, err := engine.Run(ctx, j.drill, policy, func(at time.Duration) { told.say(j, at) })
			if err != nil {
				return fmt.Errorf("drill %s, policy %s, seed %d: %w", j.drill.Name, j.policy, j.drill.Seed, err)
			}
			j.out = report.Run{Drill: j.drill, Result: result}
			told.say(j, j.drill.For)
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	out := make([]report.Run, len(jobs))
	for i, j := range jobs {
		out[i] = j.out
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

// telling tells of progress, of one run at a time.
type telling struct {
	mu   sync.Mutex
	jobs []*job
	tell func(Progress)
}

func (t *telling) say(j *job, at time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	j.at = at
	if t.tell == nil {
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
	t.tell(p)
}

// Collect has the process collect its garbage four times less often than Go does by
// itself, as long as its memory stays within limit bytes: worlds make much garbage, and a
// fifth of the time would go into looking for it. GOGC and GOMEMLIMIT in the environment
// have the last word.
func Collect(limit int64) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(limit)
	}
}
