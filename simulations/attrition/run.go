package attrition

import (
	"context"
	"encoding/json"
	"fmt"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/simulations/demo/process"
	"github.com/rhumb-lb/rhumb/simulations/internal/cluster"
)

// checkReady returns an error unless the agent reports all pods as serving.
func (r *region) checkReady(ctx context.Context) error {
	page, err := process.Get(ctx, r.control, "/api/v1/models")
	if err != nil {
		return err
	}
	var models []struct {
		Pods int `json:"pods_taking"`
	}
	if json.Unmarshal(page, &models) != nil || len(models) != 1 || models[0].Pods != r.opts.Pods {
		return fmt.Errorf("want one model with %d serving pods, but the agent lists %s", r.opts.Pods, page)
	}
	return nil
}

// run injects faults while the clients send requests.
func (r *region) run(ctx context.Context) (Report, error) {
	if err := r.cluster.WaitReady(ctx, 20*time.Second, r.checkReady); err != nil {
		return Report{}, err
	}
	begun := time.Now()
	c, err := newLoad(r.opts, r.gateway)
	if err != nil {
		return Report{}, err
	}
	faults, stop := context.WithTimeout(ctx, r.opts.For)
	defer stop()
	g, loadCtx := errgroup.WithContext(ctx)
	g.Go(func() error { c.streams.run(loadCtx, faults, c.requests); return nil })
	g.Go(func() error { c.short.run(loadCtx, faults, c.requests); return nil })
	gone := 0
	g.Go(func() (err error) {
		gone, err = r.churnPods(faults, c.requests)
		stop()
		return err
	})
	if err := g.Wait(); err != nil {
		return Report{}, err
	}
	metrics, err := process.Get(ctx, r.control, "/metrics")
	return Report{Gone: gone, Streams: c.streams.tally, Beside: c.short.tally, Again: cluster.Retries(metrics), Took: time.Since(begun)}, err
}

// churnPods takes pods down in turn, restoring each later, until the context ends. It
// returns the number of faults.
func (r *region) churnPods(faults context.Context, requests *cohorts) (int, error) {
	var back errgroup.Group
	tick := time.NewTicker(r.opts.Every)
	defer tick.Stop()
	for n := 0; ; n++ {
		select {
		case <-faults.Done():
			return n, back.Wait()
		case <-tick.C:
		}
		p := r.pods[n%len(r.pods)]
		_, _ = fmt.Fprintf(r.progress, "%s: %s\n", r.opts.Fault, p.Name)
		restore, err := r.takeDown(p)
		if err != nil {
			return n, err
		}
		back.Go(restore)
		if r.opts.oneFaultPerRequest {
			requests.next().Wait()
		}
	}
}

// takeDown applies the fault to a pod. The returned function waits, then restores the pod.
func (r *region) takeDown(p *process.Process) (restore func() error, err error) {
	switch r.opts.Fault {
	case "kill":
		return func() error {
			time.Sleep(r.opts.Back)
			return p.Start()
		}, p.Kill()
	case "term":
		ended, err := p.Signal(syscall.SIGTERM, true)
		return func() error {
			<-ended
			time.Sleep(r.opts.Back)
			return p.Start()
		}, err
	case "stop":
		_, err := p.Signal(syscall.SIGSTOP, false)
		return func() error {
			time.Sleep(r.opts.Every - r.opts.Every/4)
			_, err := p.Signal(syscall.SIGCONT, false)
			return err
		}, err
	default:
		return nil, fmt.Errorf("unknown fault %q: must be kill, term or stop", r.opts.Fault)
	}
}
