package liverun

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
	"github.com/rhumb-lb/rhumb/simulations/internal/podkind"
	"github.com/rhumb-lb/rhumb/simulations/liverun/triton"
)

// pod is a simulated or real Triton process.
type pod struct {
	site        *site
	name        string
	n           int // host number within the site
	model       *simulations.Model
	kind        gpu.Kind
	process     *process.Process
	terminating bool      // as published to discovery; guarded by site.mu
	loaded      time.Time // when the model finishes loading; guarded by site.mu
}

// at returns the pod's address with the given port.
func (p *pod) at(port uint16) netip.AddrPort {
	return netip.AddrPortFrom(p.site.deployment.network.addr(p.site.name, p.n), port)
}

// startPods starts the region's initial pods.
func (r *site) startPods() error {
	for i := range r.spec.Models {
		for range r.spec.Models[i].Pods {
			if err := r.newPod(&r.spec.Models[i], false); err != nil {
				return err
			}
		}
	}
	return r.publishPods()
}

// newPod adds and starts a pod. If loads is true, the pod is not ready until the model's load time
// has passed.
func (r *site) newPod(m *simulations.Model, loads bool) error {
	kind, err := podkind.Of(m)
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
	p.process = r.deployment.process(p.name, r.name, r.deployment.opts.Bin)
	if err := p.start(loads); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pods = append(r.pods, p)
	return nil
}

// permille converts a fraction to thousandths, the unit of the pod's --batch-penalty flag.
// exitTimeout is how long a pod waits for its requests after SIGTERM. It is effectively unlimited,
// because the drill itself kills a terminating pod when its grace period ends.
const (
	permille    = 1000
	exitTimeout = time.Hour
)

// start starts the pod unless it is running, with the speed that its GPU type has in the
// simulator.
func (p *pod) start(loads bool) error {
	if w := p.site.deployment; w.opts.Triton != "" {
		s := triton.Server{
			Dir: w.opts.Triton, Repository: w.cluster.Path(p.name + ".models"), Model: string(p.model.Name), Token: p.kind.Token,
			HTTP: p.at(podPort), Metrics: p.at(metricsPort), Memory: w.shmPrefix() + p.name,
		}
		bin, args, err := s.Command()
		if err != nil {
			return err
		}
		p.process.Bin, p.process.Args = w.network.command(p.site.name, bin, args)
		return p.process.Start()
	}
	crowd := int64(p.model.Slots-1) * int64(p.kind.Crowd) * permille / int64(p.kind.Token)
	load := time.Duration(0)
	if loads {
		load = p.kind.Load
	}
	args := []string{
		"pod", "--name", p.name, "--model", string(p.model.Name), "--listen", p.at(podPort).String(),
		"--metrics-listen", p.at(metricsPort).String(), "--control", p.at(controlPort).String(),
		"--slots", fmt.Sprint(p.model.Slots), "--continuous", "--inter-token", p.kind.Token.String(), "--batch-penalty", fmt.Sprint(crowd),
		"--prefill", time.Duration(float64(time.Second) / p.kind.Prompt).String(), "--load-delay", load.String(), "--exit-timeout", exitTimeout.String(),
	}
	p.site.mu.Lock()
	p.loaded = time.Now().Add(load)
	p.site.mu.Unlock()
	_, p.process.Args = p.site.deployment.network.command(p.site.name, p.site.deployment.opts.Bin, args)
	return p.process.Start()
}

// kill kills the pod if it is running.
func (p *pod) kill() error {
	if err := p.process.Kill(); !errors.Is(err, process.ErrNotRunning) {
		return err
	}
	return nil
}

// restart restarts a crashed pod without a load delay, unless it is terminating.
func (p *pod) restart() error {
	p.site.mu.Lock()
	gone := p.terminating
	p.site.mu.Unlock()
	if gone {
		return nil
	}
	return p.start(false)
}

// signal sends a non-terminating signal.
func (p *pod) signal(s syscall.Signal) error {
	_, err := p.process.Signal(s, false)
	return err
}

// setFaults tells the simulated pod which faults to exhibit, such as slow or failing responses.
func (p *pod) setFaults(ctx context.Context, s tritontest.Switches) error {
	return p.site.deployment.call(ctx, p.site.name, http.MethodPut, p.at(controlPort), "/faults", s, nil)
}

// terminate stops the pod as Kubernetes does: it marks the pod as terminating, sends SIGTERM,
// and kills it after the grace period.
func (p *pod) terminate(ctx context.Context, grace time.Duration) error {
	p.site.mu.Lock()
	p.terminating = true
	p.site.mu.Unlock()
	if err := p.site.publishPods(); err != nil {
		return err
	}
	ended, err := p.process.Signal(syscall.SIGTERM, true)
	if errors.Is(err, process.ErrNotRunning) {
		return p.remove()
	}
	if err != nil {
		return err
	}
	select {
	case <-ended:
	case <-time.After(grace):
	case <-ctx.Done():
	}
	return p.remove()
}

// remove kills the pod and removes it from discovery.
func (p *pod) remove() error {
	err := p.kill()
	r := p.site
	r.mu.Lock()
	r.pods = slices.DeleteFunc(r.pods, func(x *pod) bool { return x == p })
	r.mu.Unlock()
	return errors.Join(err, r.publishPods())
}

// running returns the number of pods that can serve requests.
func (r *site) running() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for _, p := range r.pods {
		if p.process.PID() != 0 && !p.terminating && time.Now().After(p.loaded) {
			n++
		}
	}
	return n
}

// targetPods returns the pods that a fault applies to.
func (r *site) targetPods(f *simulations.Fault) []*pod {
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
