package stage

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/triton/tritontest"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/client"
	"github.com/rhumb-lb/rhumb/simulations/process"
)

// ending ends a fault; nil for one that does not end.
type ending func(context.Context) error

// strike does what a fault does, and gives what ends it. It may take as long as the fault.
func (w *world) strike(ctx context.Context, f *simulations.Fault) (ending, error) {
	switch f.Do {
	case simulations.LoseDirector:
		p := w.directors[slices.IndexFunc(w.drill.World.Directors, func(d simulations.Director) bool { return d.Name == f.Director })]
		return func(context.Context) error { return p.Start() }, p.Kill()
	case simulations.LoseResolver:
		w.crowd.Lose(f.Resolver, true)
		return func(context.Context) error { w.crowd.Lose(f.Resolver, false); return nil }, nil
	case simulations.Surge:
		end, err := w.crowd.Surge(f)
		return func(context.Context) error { end(); return nil }, err
	case simulations.BadConfig:
		return nil, w.breakConfig(string(f.Region) + f.Director)
	case simulations.Upgrade:
		return nil, w.upgrade(ctx, string(f.Region)+f.Director)
	case simulations.HideRegion, simulations.Weather, simulations.Partition:
		return w.ground.(weather).strike(f)
	}
	r := w.region(f.Region)
	switch f.Do {
	case simulations.LoseRegion:
		return func(context.Context) error { return r.revive() }, r.kill()
	case simulations.Drain:
		return func(ctx context.Context) error { return w.staff.drain(ctx, r, false) }, w.staff.drain(ctx, r, true)
	}
	return r.strike(ctx, f)
}

func (w *world) region(id regions.ID) *site {
	return w.regions[slices.IndexFunc(w.regions, func(r *site) bool { return r.name == string(id) })]
}

// each does something to pods at once.
func each(pods []*pod, do func(*pod) error) error {
	var g errgroup.Group
	for _, p := range pods {
		g.Go(func() error { return do(p) })
	}
	return g.Wait()
}

// strike are the faults of pods.
func (r *site) strike(ctx context.Context, f *simulations.Fault) (ending, error) {
	pods := r.struck(f)
	suffer := func(s tritontest.Switches) ending {
		return func(ctx context.Context) error {
			return each(pods, func(p *pod) error { return p.suffer(ctx, s) })
		}
	}
	switch f.Do {
	case simulations.Crash:
		return func(context.Context) error { return each(pods, (*pod).back) }, each(pods, (*pod).kill)
	case simulations.CrashLoop:
		return nil, r.loop(ctx, f, pods)
	case simulations.Hang:
		return func(context.Context) error {
			return each(pods, func(p *pod) error { return p.signal(syscall.SIGCONT) })
		}, each(pods, func(p *pod) error { return p.signal(syscall.SIGSTOP) })
	case simulations.Slow:
		return suffer(tritontest.Switches{}), suffer(tritontest.Switches{Slow: int(math.Round(f.By))})(ctx)
	case simulations.Fail:
		return suffer(tritontest.Switches{}), suffer(tritontest.Switches{ErrorPermille: int(f.Share)})(ctx)
	case simulations.Preempt:
		return func(context.Context) error { return r.replace(pods) }, each(pods, func(p *pod) error { return p.end(ctx, f.Grace) })
	case simulations.Rollout:
		return nil, r.rollout(ctx, f, pods)
	case simulations.Scale:
		return nil, r.scale(ctx, f)
	}
	return nil, fmt.Errorf("fault %s is not supported in a live run", f.Do) // it was checked
}

// kill kills all processes of the region.
func (r *site) kill() error {
	r.mu.Lock()
	r.down = true
	pods := slices.Clone(r.pods)
	r.mu.Unlock()
	// First: nobody goes on with what the pods had.
	return errors.Join(r.agent.Kill(), each(pods, (*pod).kill))
}

// revive starts them again, with models that take their time to load.
func (r *site) revive() error {
	r.mu.Lock()
	r.down = false
	pods := slices.Clone(r.pods)
	r.mu.Unlock()
	return errors.Join(each(pods, func(p *pod) error { return p.start(true) }), r.agent.Start())
}

// restart is how long the kubelet takes to start a container again at first.
const restart = time.Second

// loop kills pods again and again until the fault ends.
func (r *site) loop(ctx context.Context, f *simulations.Fault, pods []*pod) error {
	if f.For > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, f.For)
		defer cancel()
	}
	tick := time.NewTicker(f.Every)
	defer tick.Stop()
	for {
		if err := each(pods, (*pod).kill); err != nil {
			return err
		}
		client.Pause(ctx, restart)
		if err := each(pods, (*pod).back); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// replace puts new pods in the place of those that were taken away.
func (r *site) replace(pods []*pod) error {
	for _, p := range pods {
		if err := r.newPod(p.model, true); err != nil {
			return err
		}
	}
	return r.found()
}

// rollout replaces pods one after another: the new one first, the old one when that is
// ready.
func (r *site) rollout(ctx context.Context, f *simulations.Fault, pods []*pod) error {
	for _, old := range pods {
		if err := r.newPod(old.model, true); err != nil {
			return err
		}
		if err := r.found(); err != nil {
			return err
		}
		if client.Pause(ctx, old.kind.Load); ctx.Err() != nil {
			return ctx.Err()
		}
		// As much grace as in virtual time.
		if err := old.end(ctx, max(f.Grace, time.Second)); err != nil {
			return err
		}
		client.Pause(ctx, f.Every)
	}
	return nil
}

// scale makes the pods of a model as many as wanted.
func (r *site) scale(ctx context.Context, f *simulations.Fault) error {
	to, err := strconv.Atoi(f.To)
	if err != nil {
		return err
	}
	have := r.struck(&simulations.Fault{Model: f.Model})
	have = slices.DeleteFunc(have, func(p *pod) bool { return p.leaves })
	i := slices.IndexFunc(r.spec.Models, func(m simulations.Model) bool { return f.Model == "" || m.Name == f.Model })
	for n := len(have); n < to; n++ {
		if err := r.newPod(&r.spec.Models[i], true); err != nil {
			return err
		}
	}
	if err := r.found(); err != nil || len(have) <= to {
		return err
	}
	// The newest first, as Kubernetes does.
	return each(have[to:], func(p *pod) error { return p.end(ctx, long) })
}

// breakConfig breaks a daemon's configuration, which it watches.
func (w *world) breakConfig(name string) error {
	file := w.cluster.Path(name + ".yaml")
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return os.WriteFile(file, append(text, "\nno_such_key: [\n"...), 0o600)
}

// upgrade lets a daemon begin anew.
func (w *world) upgrade(ctx context.Context, name string) error {
	p := w.daemon(name)
	return errors.Join(p.Stop(ctx), p.Start())
}

// daemon is the process of a region's agent or of a director.
func (w *world) daemon(name string) *process.Process {
	for _, r := range w.regions {
		if r.name == name {
			return r.agent
		}
	}
	return w.directors[slices.IndexFunc(w.drill.World.Directors, func(d simulations.Director) bool { return d.Name == name })]
}
