package inprocess

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
	"github.com/rhumb-lb/rhumb/simulations/internal/background"
	"github.com/rhumb-lb/rhumb/simulations/internal/cluster"
)

// Demo runs the interactive demo until ctx is canceled. It prints the addresses and some
// commands to try, then each state change. If check is set, it runs the smoke test
// instead and returns.
func Demo(ctx context.Context, o Options, check bool, out io.Writer) error {
	if check {
		w, err := New(ctx, o)
		if err != nil {
			return err
		}
		return w.runWhile(ctx, func(ctx context.Context) error { return w.Check(ctx, out) })
	}
	var mu sync.Mutex
	begun := time.Now()
	report := func(line string) {
		mu.Lock()
		defer mu.Unlock()
		_, _ = fmt.Fprintf(out, "%8.2f s  %s\n", time.Since(begun).Seconds(), line)
	}
	o.Tell = func(e Event) { report(e.Line()) }
	keys, tokens, err := background.NewKeys()
	if err != nil {
		return err
	}
	o.keys = keys
	dir, err := os.MkdirTemp("", "rhumb-demo-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	w, err := New(ctx, o)
	if err != nil {
		return err
	}
	if err := w.saveOperator(dir); err != nil {
		w.killDirectors()
		return err
	}
	w.Welcome(out)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return w.Run(ctx) })
	if w.Ready(ctx) == nil {
		report("both directors are ready")
		if !o.Idle {
			g.Go(func() error { return background.Run(ctx, o.Layout, tokens) })
		}
	}
	w.Watch(ctx, report)
	return g.Wait()
}

// runWhile runs the cluster until task returns.
func (w *World) runWhile(ctx context.Context, task func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return w.Run(ctx) })
	err := task(ctx)
	cancel()
	return errors.Join(g.Wait(), err)
}

// Welcome prints the cluster's addresses and some commands to try.
func (w *World) Welcome(out io.Writer) {
	l := w.opts.Layout
	move := ""
	if l.Net != layout.Default().Net {
		move += " --net " + l.Net.String()
	}
	if l.Port != layout.Default().Port {
		move += fmt.Sprintf(" --port %d", l.Port)
	}
	printf := func(format string, args ...any) { _, _ = fmt.Fprintf(out, format+"\n", args...) }
	printf("Dashboard: http://%s/\n", l.Admin(0))
	printf("Rhumb demo running: zone %s, %d regions, %d directors.\n", layout.Zone, len(layout.Places), layout.Directors)
	for i, p := range layout.Places {
		printf("  %-13s gateway %-22s %d pods serving %v", p.ID, l.Gateway(i), layout.PodsPerRegion, p.Models)
	}
	for d := range layout.Directors {
		printf("  %-13s DNS %s, redirect %s, admin http://%s", layout.DirectorName(d), l.DNS(d), l.Redirect(d), l.Admin(d))
	}
	if at, ok := l.DNS6(); ok {
		printf("  %-13s DNS %s (IPv6)", layout.DirectorName(0), at)
	}
	printf("\nQuery as a client in London, Tokyo and California:")
	for _, h := range client.Homes {
		printf("  dig @%s -p %d %s A +subnet=%s +short", l.DNS(0).Addr(), l.DNS(0).Port(), layout.Zone, core.Unit(h.Addr))
	}
	printf("Explain the routing decision:")
	printf("  dig @%s -p %d _why.%s TXT +subnet=%s +short", l.DNS(1).Addr(), l.DNS(1).Port(), layout.Zone, core.Unit(client.Homes[0].Addr))
	printf("Stream a completion from the nearest region:")
	printf(`  curl -sN -L -H 'X-Forwarded-For: %s' http://%s/v2/models/llama/generate_stream -d '{"text_input":"hi","parameters":{"stream":true,"max_tokens":8}}'`, client.Homes[0].Addr, l.Redirect(0))
	printf("Look into pods and requests:")
	printf("  bin/rhumb status pods --admin %s      (or: status latency, status errors, status limits, requests)", l.Admin(0))
	printf("Inject a fault from another terminal:")
	printf("  bin/rhumb demo%s lose eu-west      (or: crash, darken, mute, heal, drain, undrain, weather)", move)
	if w.operatorDir != "" {
		printf("%s", cluster.OperatorCommands(l.Admin(0), w.operatorDir))
	}
	printf("\nState changes seen by the directors (press Ctrl-C to stop):")
}

// Line formats the event as one human-readable line.
func (e Event) Line() string {
	if e.Before == 0 {
		return fmt.Sprintf("%s: discovered %s (%s)", e.Director, e.Region, e.State)
	}
	return fmt.Sprintf("%s: %s changed from %s to %s (%s)", e.Director, e.Region, e.Before, e.State, e.Reason)
}

// watchEvery is the interval at which Watch polls pod counts.
const watchEvery = 200 * time.Millisecond

// Watch reports every change in the number of serving pods, as seen by the first
// director, until ctx is canceled.
func (w *World) Watch(ctx context.Context, report func(string)) {
	was := map[[2]string]int{} // by region and model
	for range wakeup.Every(ctx, watchEvery) {
		for _, r := range w.directors[0].Regions() {
			for _, m := range r.Models {
				key := [2]string{string(r.ID), string(m.Name)}
				if n, known := was[key]; known && n != m.Pods.Taking() {
					report(fmt.Sprintf("%s: serving pods for %s in %s: %d (was %d)", layout.DirectorName(0), m.Name, r.ID, m.Pods.Taking(), n))
				}
				was[key] = m.Pods.Taking()
			}
		}
	}
}
