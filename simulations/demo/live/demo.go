package live

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
	"github.com/rhumb-lb/rhumb/simulations/internal/background"
	"github.com/rhumb-lb/rhumb/simulations/internal/cluster"
)

// Task selects what [Demo] does with the cluster.
type Task struct {
	// Check runs the smoke test. A positive Failover is the number of failover measurements
	// to run. With neither set, the cluster runs until ctx is canceled.
	Check    bool
	Failover int
	// Idle turns off the background traffic of a cluster that runs until ctx is canceled.
	Idle bool
}

// Demo starts a cluster from the current executable, runs the task and stops the cluster.
// On failure it keeps the working directory and names it in the error, so that the logs
// can be read.
func Demo(ctx context.Context, at layout.Layout, task Task, out io.Writer) error {
	bin, err := os.Executable()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "rhumb-world-")
	if err != nil {
		return err
	}
	w, err := New(ctx, Options{Bin: bin, Dir: dir, Layout: at, noHoldDown: task.Failover > 0})
	if err == nil {
		err = errors.Join(w.runTask(ctx, task, out), w.End(ctx))
	}
	if err != nil {
		return fmt.Errorf("%w\n(configuration and logs are in %s)", err, dir)
	}
	return os.RemoveAll(dir)
}

func (w *World) runTask(ctx context.Context, task Task, out io.Writer) error {
	switch {
	case task.Check:
		return w.Check(ctx, out)
	case task.Failover > 0:
		return w.Failover(ctx, task.Failover, out)
	}
	if err := w.Ready(ctx); err != nil {
		return err
	}
	if err := process.Run(ctx, w.opts.Dir, w.opts.Bin, "keygen", "operator", cluster.Operator); err != nil {
		return err
	}
	w.Welcome(out)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return w.supervise(ctx, out) })
	if !task.Idle {
		g.Go(func() error { return background.Run(ctx, w.opts.Layout, nil) })
	}
	return g.Wait()
}

// restartDelay is the delay before an exited process is restarted. It is long enough for
// the user to observe the failover.
const restartDelay = 10 * time.Second

// supervise restarts exited processes, as Kubernetes would, until ctx is canceled.
func (w *World) supervise(ctx context.Context, out io.Writer) error {
	revive := time.NewTimer(0)
	defer revive.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case exit := <-w.cluster.Exits():
			_, _ = fmt.Fprintf(out, "%s exited (%s); restarting in %v\n", exit.Name, exit.State, restartDelay)
			revive.Reset(restartDelay)
		case <-revive.C:
			for _, p := range w.all() {
				if p.PID() != 0 {
					continue
				}
				if err := p.Start(); err != nil {
					return err
				}
				_, _ = fmt.Fprintf(out, "%s restarted, pid %d\n", p.Name, p.PID())
			}
		}
	}
}

// Welcome prints the running processes and some commands to try.
func (w *World) Welcome(out io.Writer) {
	l := w.opts.Layout
	printf := func(format string, args ...any) { _, _ = fmt.Fprintf(out, format+"\n", args...) }
	printf("Dashboard: http://%s/\n", l.Admin(0))
	printf("Rhumb demo running as %d processes. Keys, configuration, state and logs are in %s\n", len(w.all()), w.opts.Dir)
	for _, p := range w.all() {
		printf("  pid %-8d %s %s", p.PID(), filepath.Base(p.Bin), strings.Join(p.Args, " "))
	}
	printf("\nQuery as a client in London, then kill -9 or kill -STOP a process and query again:")
	printf("  dig @%s -p %d %s A +subnet=%s +short", l.DNS(0).Addr(), l.DNS(0).Port(), layout.Zone, core.Unit(client.Homes[0].Addr))
	printf("  curl -s http://%s/api/v1/regions", l.Admin(0))
	printf("%s", cluster.OperatorCommands(l.Admin(0), w.opts.Dir))
	printf("\nA process that exits is restarted after %v. Press Ctrl-C to stop the demo.", restartDelay)
}
