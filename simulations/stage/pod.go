package stage

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/regions/triton/tritontest"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
	"github.com/rhumb-lb/rhumb/simulations/process"
	"github.com/rhumb-lb/rhumb/simulations/stage/triton"
)

// pod is a simulated Triton of a region.
type pod struct {
	site    *site
	name    string
	n       int // of its address
	model   *simulations.Model
	kind    gpu.Kind
	process *process.Process
	leaves  bool      // its discovery says that it goes; guarded by the site's mu
	loaded  time.Time // when its model is there; guarded by the site's mu
}

// at is a port of the pod's.
func (p *pod) at(port uint16) netip.AddrPort {
	return netip.AddrPortFrom(p.site.world.ground.addr(p.site.name, p.n), port)
}

// furnish makes and starts the pods that a region begins with.
func (r *site) furnish() error {
	for i := range r.spec.Models {
		for range r.spec.Models[i].Pods {
			if err := r.newPod(&r.spec.Models[i], false); err != nil {
				return err
			}
		}
	}
	return r.found()
}

// newPod starts a pod more, whose model loads for as long as it takes, or is there.
func (r *site) newPod(m *simulations.Model, loads bool) error {
	kind, err := gpu.ByName(m.GPU)
	if err != nil {
		return err
	}
	r.mu.Lock()
	p := &pod{site: r, name: fmt.Sprintf("%s-%s-%d", r.name, m.Name, r.made), n: firstPod + r.made, model: m, kind: kind}
	r.made++
	r.mu.Unlock()
	if p.n > lastPod {
		return fmt.Errorf("region %s: a live run can create at most %d pods, including replacements", r.name, lastPod-firstPod+1)
	}
	p.process = r.world.process(p.name, r.name, r.world.opts.Bin)
	if err := p.start(loads); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pods = append(r.pods, p)
	return nil
}

// whole is the permille of a batch penalty, and long for how long a pod that is told to
// end may take at most: its drill kills it earlier.
const (
	whole = 1000
	long  = time.Hour
)

// start starts the pod, if it does not run: as fast as its kind in virtual time.
func (p *pod) start(loads bool) error {
	if w := p.site.world; w.opts.Triton != "" {
		s := triton.Server{
			Dir: w.opts.Triton, Repository: w.cluster.Path(p.name + ".models"), Model: string(p.model.Name), Token: p.kind.Token,
			HTTP: p.at(podPort), Metrics: p.at(metricsPort), Memory: w.memory() + p.name,
		}
		bin, args, err := s.Command()
		if err != nil {
			return err
		}
		p.process.Bin, p.process.Args = w.ground.command(p.site.name, bin, args)
		return p.process.Start()
	}
	crowd := int64(p.model.Slots-1) * int64(p.kind.Crowd) * whole / int64(p.kind.Token)
	load := time.Duration(0)
	if loads {
		load = p.kind.Load
	}
	args := []string{
		"pod", "--name", p.name, "--model", string(p.model.Name), "--listen", p.at(podPort).String(),
		"--metrics-listen", p.at(metricsPort).String(), "--control", p.at(controlPort).String(),
		"--slots", fmt.Sprint(p.model.Slots), "--continuous", "--inter-token", p.kind.Token.String(), "--batch-penalty", fmt.Sprint(crowd),
		"--prefill", time.Duration(float64(time.Second) / p.kind.Prompt).String(), "--load-delay", load.String(), "--exit-timeout", long.String(),
	}
	p.site.mu.Lock()
	p.loaded = time.Now().Add(load)
	p.site.mu.Unlock()
	_, p.process.Args = p.site.world.ground.command(p.site.name, p.site.world.opts.Bin, args)
	return p.process.Start()
}

// found tells the agent which pods there are.
func (r *site) found() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.world.writePods(r)
}

// kill kills the pod, if it runs.
func (p *pod) kill() error {
	if err := p.process.Kill(); !errors.Is(err, process.ErrNotRunning) {
		return err
	}
	return nil
}

// back starts the pod as it was, at once: it was restarted in the meantime.
func (p *pod) back() error {
	p.site.mu.Lock()
	gone := p.leaves
	p.site.mu.Unlock()
	if gone {
		return nil
	}
	return p.start(false)
}

// signal sends a signal that does not end it.
func (p *pod) signal(s syscall.Signal) error {
	_, err := p.process.Signal(s, false)
	return err
}

// suffer sets the pod's faults.
func (p *pod) suffer(ctx context.Context, s tritontest.Switches) error {
	c := p.site.world.client(p.site.name)
	defer c.CloseIdleConnections()
	return call(ctx, c, http.MethodPut, p.at(controlPort), "/faults", s, nil)
}

// end tells the pod to end, as Kubernetes does: its discovery says so at once, it has
// grace to finish what it has, and is killed after that.
func (p *pod) end(ctx context.Context, grace time.Duration) error {
	p.site.mu.Lock()
	p.leaves = true
	p.site.mu.Unlock()
	if err := p.site.found(); err != nil {
		return err
	}
	ended, err := p.process.Signal(syscall.SIGTERM, true)
	if errors.Is(err, process.ErrNotRunning) {
		return p.remove()
	}
	if err != nil {
		return err
	}
	t := time.NewTimer(grace)
	defer t.Stop()
	select {
	case <-ended:
	case <-t.C:
	case <-ctx.Done():
	}
	return p.remove()
}

// remove takes the pod out of the world.
func (p *pod) remove() error {
	err := p.kill()
	r := p.site
	r.mu.Lock()
	r.pods = slices.DeleteFunc(r.pods, func(x *pod) bool { return x == p })
	r.mu.Unlock()
	return errors.Join(err, r.found())
}

// running is how many pods can take requests.
func (r *site) running() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for _, p := range r.pods {
		if p.process.PID() != 0 && !p.leaves && time.Now().After(p.loaded) {
			n++
		}
	}
	return n
}

// struck are the pods that a fault strikes.
func (r *site) struck(f *simulations.Fault) []*pod {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []*pod
	for _, p := range r.pods {
		if (f.Model == "" || f.Model == p.model.Name) && (f.Pods == 0 || len(out) < f.Pods) {
			out = append(out, p)
		}
	}
	return out
}
