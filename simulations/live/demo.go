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

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations/client"
	"github.com/rhumb-lb/rhumb/simulations/layout"
)

// Task is what to do with a world before it ends.
type Task struct {
	// Check runs the tour; Failover, if above zero, loses a region so many times.
	// With neither the world runs until ctx is done.
	Check    bool
	Failover int
}

// Demo makes a world of processes of this binary, does the task with it and ends
// it. Its folder is removed again, unless something went wrong: then the error
// names it, for the logs in it.
func Demo(ctx context.Context, at layout.Layout, task Task, out io.Writer) error {
	bin, err := os.Executable()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "rhumb-world-")
	if err != nil {
		return err
	}
	w, err := New(ctx, Options{Bin: bin, Dir: dir, Layout: at})
	if err == nil {
		err = errors.Join(w.do(ctx, task, out), w.End(ctx))
	}
	if err != nil {
		return fmt.Errorf("%w\n(configuration and logs are in %s)", err, dir)
	}
	return os.RemoveAll(dir)
}

func (w *World) do(ctx context.Context, task Task, out io.Writer) error {
	switch {
	case task.Check:
		return w.Check(ctx, out)
	case task.Failover > 0:
		return w.Failover(ctx, task.Failover, out)
	}
	if err := w.Ready(ctx); err != nil {
		return err
	}
	w.Welcome(out)
	return w.attend(ctx, out)
}

// reviveAfter is how long a process that ended by itself, or by a visitor's kill,
// stays away: long enough to see what its loss does, and that it is noticed.
const reviveAfter = 10 * time.Second

// attend starts processes that ended again until ctx is done, as Kubernetes would.
func (w *World) attend(ctx context.Context, out io.Writer) error {
	revive := time.NewTimer(0)
	defer revive.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case gone := <-w.cluster.Exits():
			_, _ = fmt.Fprintf(out, "%s exited (%s); restarting in %v\n", gone.Name, gone.State, reviveAfter)
			revive.Reset(reviveAfter)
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

// Welcome prints what runs where and what to try.
func (w *World) Welcome(out io.Writer) {
	l := w.opts.Layout
	say := func(format string, args ...any) { _, _ = fmt.Fprintf(out, format+"\n", args...) }
	say("Rhumb demo running as %d processes. Keys, configuration, state and logs are in %s\n", len(w.all()), w.opts.Dir)
	for _, p := range w.all() {
		say("  pid %-8d %s %s", p.PID(), filepath.Base(p.Bin), strings.Join(p.Args, " "))
	}
	say("\nQuery as a client in London, then kill -9 or kill -STOP a process and query again:")
	say("  dig @%s -p %d %s A +subnet=%s +short", l.DNS(0).Addr(), l.DNS(0).Port(), layout.Zone, regions.Unit(client.Homes[0].Addr))
	say("  curl -s http://%s/api/v1/regions", l.Admin(0))
	say("\nA process that exits is restarted after %v. Press Ctrl-C to stop the demo.", reviveAfter)
}
