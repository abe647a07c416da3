package attrition

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"syscall"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/simulations/process"
)

// waitReady waits until the agent reports all pods as serving.
func (r *region) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	for {
		n, err := r.servingPods(ctx)
		if err == nil && n == r.opts.Pods {
			return nil
		}
		select {
		case s := <-r.cluster.Exits():
			return s
		case <-ctx.Done():
			return fmt.Errorf("timed out with %d of %d pods ready: %w", n, r.opts.Pods, err)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// servingPods returns the number of pods that accept requests.
func (r *region) servingPods(ctx context.Context) (int, error) {
	page, err := process.Get(ctx, r.control, "/api/v1/models")
	if err != nil {
		return 0, err
	}
	var models []struct {
		Pods int `json:"pods_taking"`
	}
	if err := json.Unmarshal(page, &models); err != nil || len(models) != 1 {
		return 0, fmt.Errorf("agent lists %d models, want 1: %w", len(models), err)
	}
	return models[0].Pods, nil
}

// retryCount returns the agent's retry count.
func (r *region) retryCount(ctx context.Context) (int, error) {
	page, err := process.Get(ctx, r.control, "/metrics")
	if err != nil {
		return 0, err
	}
	parser, n := expfmt.NewTextParser(model.LegacyValidation), 0.0
	families, err := parser.TextToMetricFamilies(bytes.NewReader(page))
	for _, m := range families["rhumb_proxy_replays_total"].GetMetric() {
		n += m.GetCounter().GetValue()
	}
	return int(n), err
}

// run injects faults while the clients send requests.
func (r *region) run(ctx context.Context) (Report, error) {
	if err := r.waitReady(ctx); err != nil {
		return Report{}, err
	}
	begun := time.Now()
	c, err := newLoad(r.opts, r.gateway)
	if err != nil {
		return Report{}, err
	}
	defer c.close()
	faults, stop := context.WithTimeout(ctx, r.opts.For)
	defer stop()
	g, loadCtx := errgroup.WithContext(ctx)
	g.Go(func() error { c.run(loadCtx, faults.Done()); return nil })
	gone := 0
	g.Go(func() (err error) {
		gone, err = r.churnPods(faults)
		stop()
		return err
	})
	if err := g.Wait(); err != nil {
		return Report{}, err
	}
	again, err := r.retryCount(ctx)
	return Report{Gone: gone, Streams: c.streams.tally, Beside: c.short.tally, Again: again, Took: time.Since(begun)}, err
}

// churnPods takes pods down in turn, restoring each later, until the context ends. It
// returns the number of faults.
func (r *region) churnPods(faults context.Context) (int, error) {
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
