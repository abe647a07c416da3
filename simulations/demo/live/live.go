// Package live runs the demo cluster with every pod, agent and director as a separate
// process. Keys and configuration are in files, as in production, and faults are injected
// with signals. Package inprocess runs the same cluster in a single process.
package live

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/deploy/example"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
	"github.com/rhumb-lb/rhumb/simulations/internal/cluster"
	"github.com/rhumb-lb/rhumb/simulations/internal/tour"
)

// Options configures a [World].
type Options struct {
	// Bin is the path of the rhumb binary.
	Bin string
	// Dir is an existing directory for keys, configuration, state and logs.
	Dir    string
	Layout layout.Layout

	// noHoldDown disables flap damping, for tests and repeated failovers. With damping, a recovered region regains
	// its clients over 30 s, during which routing depends on timing and load.
	noHoldDown bool
}

// World is a multi-process demo cluster. Create it with [New] and stop it with
// [World.End].
type World struct {
	opts      Options
	directors []*process.Process
	agents    []*process.Process
	pods      [][]*process.Process // by region
	client    *client.Client
	check     tour.Checker
	cluster   *cluster.Cluster
}

// New writes the cluster's files and starts its processes. On failure it stops those
// already started. The error wraps [layout.ErrTaken] if an address is in use.
func New(ctx context.Context, o Options) (*World, error) {
	if err := errors.Join(o.Layout.Check(), o.Layout.TryAll(ctx)); err != nil {
		return nil, err
	}
	w := &World{opts: o, client: client.New(o.Layout), cluster: cluster.New(o.Bin, o.Dir)}
	w.check = tour.Checker{Client: w.client, Layout: o.Layout}
	if err := errors.Join(w.writeConfigs(), w.writeKeys(ctx)); err != nil {
		return nil, err
	}
	w.makeProcesses()
	if err := cluster.StartAll(w.all()); err != nil {
		return nil, errors.Join(err, w.End(ctx))
	}
	return w, nil
}

// exampleHost matches host addresses in 127.0.0.0/16, which the example configuration uses, but not
// CIDR prefixes.
var exampleHost = regexp.MustCompile(`\b127\.0(\.\d+\.\d+\b[^/])`)

// writeConfigs copies the example configuration, rewriting its addresses to the layout's
// network.
func (w *World) writeConfigs() error {
	if w.opts.Layout.Port != layout.Default().Port {
		return errors.New("the multi-process demo does not support --port; use --net to avoid address conflicts")
	}
	b := w.opts.Layout.Net.Addr().As4()
	return fs.WalkDir(example.Files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := fs.ReadFile(example.Files, name)
		if err != nil {
			return err
		}
		moved := exampleHost.ReplaceAllString(string(text), fmt.Sprintf("127.%d$1", b[1]))
		return os.WriteFile(filepath.Join(w.opts.Dir, name), []byte(moved), 0o600)
	})
}

func (w *World) writeKeys(ctx context.Context) error {
	var directors []string
	for d := range layout.Directors {
		directors = append(directors, layout.DirectorName(d))
	}
	gateways := map[string]netip.AddrPort{}
	for r, p := range layout.Places {
		gateways[string(p.ID)] = w.opts.Layout.Gateway(r)
	}
	return w.cluster.GenerateKeys(ctx, directors, gateways)
}

func (w *World) makeProcesses() {
	l := w.opts.Layout
	for d := range layout.Directors {
		p := w.cluster.Daemon("director", layout.DirectorName(d))
		if w.opts.noHoldDown {
			p.Args = append(p.Args, "--set", "director.hold=0s")
		}
		w.directors = append(w.directors, p)
	}
	for r, p := range layout.Places {
		w.agents = append(w.agents, w.cluster.Daemon("agent", string(p.ID)))
		var pods []*process.Process
		for k := range layout.PodsPerRegion {
			args := []string{"pod", "--name", layout.PodName(p.ID, k), "--listen", l.PodHTTP(r, k).String(), "--metrics-listen", l.PodMetrics(r, k).String(),
				"--grpc", l.PodGRPC(r, k).String(), "--openai", l.PodOpenAI(r, k).String()}
			for _, m := range p.Models {
				args = append(args, "--model", m)
			}
			pods = append(pods, w.cluster.Process(layout.PodName(p.ID, k), w.opts.Bin, args...))
		}
		w.pods = append(w.pods, pods)
	}
}

// all returns every process in start order, pods first.
func (w *World) all() []*process.Process {
	return slices.Concat(slices.Concat(w.pods...), w.directors, w.agents)
}

// End stops the agents, then the directors, then the pods. A process that does not exit
// in time is killed and named in the error.
func (w *World) End(ctx context.Context) error {
	w.client.Close()
	ctx = context.WithoutCancel(ctx)
	var errs []error
	for _, group := range [][]*process.Process{w.agents, w.directors, w.all()} {
		var g errgroup.Group
		for _, p := range group {
			_, _ = p.Signal(syscall.SIGCONT, false) // a stopped process cannot handle SIGTERM
			g.Go(func() error { return p.Stop(ctx) })
		}
		errs = append(errs, g.Wait())
	}
	return errors.Join(append(errs, w.cluster.PollExit())...)
}

// regionIndex returns the index of a region in layout.Places.
func regionIndex(id core.RegionID) int {
	return slices.IndexFunc(layout.Places, func(p layout.Place) bool { return p.ID == id })
}
