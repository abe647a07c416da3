package liverun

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

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

// revertFunc reverts a fault. It is nil if there is nothing to revert.
type revertFunc func(context.Context) error

// inject applies a fault and returns the function that reverts it. It may block for the
// duration of the fault.
func (w *deployment) inject(ctx context.Context, f *simulations.Fault) (revertFunc, error) {
	switch f.Do {
	case simulations.LoseDirector:
		p := w.daemons[f.Director]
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
		p := w.daemons[string(f.Region)+f.Director]
		return nil, errors.Join(p.Stop(ctx), p.Start())
	case simulations.HideRegion, simulations.Weather, simulations.Partition:
		return w.network.(*wanNetwork).inject(f)
	}
	r := w.region(f.Region)
	switch f.Do {
	case simulations.LoseRegion:
		return func(context.Context) error { return r.restart() }, r.kill()
	case simulations.Drain:
		return func(ctx context.Context) error { return w.stack.drain(ctx, r, false) }, w.stack.drain(ctx, r, true)
	}
	return r.inject(ctx, f)
}

// region returns the named region, or nil if the name is a director's.
func (w *deployment) region(id core.RegionID) *site {
	if i := slices.IndexFunc(w.regions, func(r *site) bool { return r.spec.Name == id }); i >= 0 {
		return w.regions[i]
	}
	return nil
}

// forEachPod calls do for all pods concurrently.
func forEachPod(pods []*pod, do func(*pod) error) error {
	var g errgroup.Group
	for _, p := range pods {
		g.Go(func() error { return do(p) })
	}
	return g.Wait()
}

// inject applies a fault to the region's pods.
func (r *site) inject(ctx context.Context, f *simulations.Fault) (revertFunc, error) {
	pods := r.targetPods(f)
	setFaults := func(s tritontest.Switches) revertFunc {
		return func(ctx context.Context) error {
			return forEachPod(pods, func(p *pod) error { return p.setFaults(ctx, s) })
		}
	}
	switch f.Do {
	case simulations.Crash:
		return func(context.Context) error { return forEachPod(pods, (*pod).restart) }, forEachPod(pods, (*pod).kill)
	case simulations.CrashLoop:
		return nil, r.crashLoop(ctx, f, pods)
	case simulations.Hang:
		return func(context.Context) error {
			return forEachPod(pods, func(p *pod) error { return p.signal(syscall.SIGCONT) })
		}, forEachPod(pods, func(p *pod) error { return p.signal(syscall.SIGSTOP) })
	case simulations.Slow:
		return setFaults(tritontest.Switches{}), setFaults(tritontest.Switches{Slow: int(math.Round(f.By))})(ctx)
	case simulations.Fail:
		return setFaults(tritontest.Switches{}), setFaults(tritontest.Switches{ErrorPermille: int(f.Share)})(ctx)
	case simulations.Preempt:
		return func(context.Context) error { return r.replace(pods) }, forEachPod(pods, func(p *pod) error { return p.terminate(ctx, f.Grace) })
	case simulations.Rollout:
		return nil, r.rollout(ctx, f, pods)
	case simulations.Scale:
		return nil, r.scale(ctx, f)
	}
	return nil, fmt.Errorf("fault %s is not supported in a live run", f.Do) // unreachable after validation
}

// kill kills all processes of the region.
func (r *site) kill() error {
	pods := r.targetPods(&simulations.Fault{})
	// Kill the agent first, so that it cannot retry the pods' requests elsewhere.
	return errors.Join(r.agent.Kill(), forEachPod(pods, (*pod).kill))
}

// restart restarts a killed region. Its pods are not ready until the model's load time has passed.
func (r *site) restart() error {
	pods := r.targetPods(&simulations.Fault{})
	return errors.Join(forEachPod(pods, func(p *pod) error { return p.start(true) }), r.agent.Start())
}

// restartDelay models the kubelet's initial delay before it restarts a container.
const restartDelay = time.Second

// crashLoop kills and restarts pods repeatedly until the fault ends.
func (r *site) crashLoop(ctx context.Context, f *simulations.Fault, pods []*pod) error {
	if f.For > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, f.For)
		defer cancel()
	}
	for range wakeup.Every(ctx, f.Every) {
		if err := forEachPod(pods, (*pod).kill); err != nil {
			return err
		}
		client.Pause(ctx, restartDelay)
		if err := forEachPod(pods, (*pod).restart); err != nil {
			return err
		}
	}
	return nil
}

// replace starts a new pod for each preempted one.
func (r *site) replace(pods []*pod) error {
	for _, p := range pods {
		if err := r.newPod(p.model, true); err != nil {
			return err
		}
	}
	return r.publishPods()
}

// rollout replaces pods one at a time, terminating each when its replacement is ready.
func (r *site) rollout(ctx context.Context, f *simulations.Fault, pods []*pod) error {
	for _, old := range pods {
		if err := r.replace([]*pod{old}); err != nil {
			return err
		}
		if !wakeup.Sleep(ctx, old.kind.Load) {
			return ctx.Err()
		}
		// Use the same grace period as the simulator.
		if err := old.terminate(ctx, max(f.Grace, time.Second)); err != nil {
			return err
		}
		client.Pause(ctx, f.Every)
	}
	return nil
}

// scale adds or terminates pods of a model to reach the count in f.To.
func (r *site) scale(ctx context.Context, f *simulations.Fault) error {
	to, err := strconv.Atoi(f.To)
	if err != nil {
		return err
	}
	have := r.targetPods(&simulations.Fault{Model: f.Model})
	have = slices.DeleteFunc(have, func(p *pod) bool { return p.terminating })
	i := slices.IndexFunc(r.spec.Models, func(m simulations.Model) bool { return f.Model == "" || m.Name == f.Model })
	for n := len(have); n < to; n++ {
		if err := r.newPod(&r.spec.Models[i], true); err != nil {
			return err
		}
	}
	if err := r.publishPods(); err != nil || len(have) <= to {
		return err
	}
	// Terminate the newest pods, as Kubernetes does.
	return forEachPod(have[to:], func(p *pod) error { return p.terminate(ctx, exitTimeout) })
}

// breakConfig appends invalid YAML to a daemon's configuration file, which the daemon watches for
// changes.
func (w *deployment) breakConfig(name string) error {
	file := w.cluster.Path(name + ".yaml")
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return os.WriteFile(file, append(text, "\nno_such_key: [\n"...), 0o600)
}
