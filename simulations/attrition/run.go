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

// ready waits until the agent has all pods.
func (r *region) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	for {
		n, err := r.taking(ctx)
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

// taking is how many pods take requests.
func (r *region) taking(ctx context.Context) (int, error) {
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

// replayed is how many attempts at answers the agent has begun again.
func (r *region) replayed(ctx context.Context) (int, error) {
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

// run takes pods away while clients stream.
func (r *region) run(ctx context.Context) (Report, error) {
	if err := r.ready(ctx); err != nil {
		return Report{}, err
	}
	begun := time.Now()
	c, err := newLoad(r.opts, r.gateway)
	if err != nil {
		return Report{}, err
	}
	defer c.close()
	faults, over := context.WithTimeout(ctx, r.opts.For)
	defer over()
	g, asking := errgroup.WithContext(ctx)
	g.Go(func() error { c.run(asking, faults.Done()); return nil })
	gone := 0
	g.Go(func() (err error) {
		gone, err = r.attrite(faults)
		over()
		return err
	})
	if err := g.Wait(); err != nil {
		return Report{}, err
	}
	again, err := r.replayed(ctx)
	return Report{Gone: gone, Streams: c.streams.tally, Beside: c.beside.tally, Again: again, Took: time.Since(begun)}, err
}

// attrite takes one pod after another away until faults is done, and gives each back
// later.
func (r *region) attrite(faults context.Context) (int, error) {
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
		give, err := r.take(p)
		if err != nil {
			return n, err
		}
		back.Go(give)
	}
}

// take takes a pod away, and gives what gives it back.
func (r *region) take(p *process.Process) (giveBack func() error, err error) {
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
