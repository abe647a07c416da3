// Package inprocess runs the demo cluster in a single process: two directors and three
// regions, each with an agent and simulated Triton pods. It uses the production daemon
// code over loopback sockets and supports fault injection. Package live runs the same
// cluster as separate processes.
package inprocess

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/director/redirect"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/dnsserver/rrl"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/gossip/sockets"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
	"github.com/rhumb-lb/rhumb/simulations/internal/cluster"
)

// certLifetime is how long the demo's certificates are valid.
const certLifetime = 24 * time.Hour

// Options configures a [World].
type Options struct {
	Layout layout.Layout
	// Logger receives the daemons' logs. Nil discards them.
	Logger *slog.Logger
	// Tell, if not nil, is called for each region state change that a director sees.
	Tell func(Event)
	// Registry returns a new metrics registry for each daemon. Nil uses empty registries.
	Registry func() *prometheus.Registry
	// Version is the version that the agents and directors report.
	Version string
	// Idle stops [Demo] from sending background traffic.
	Idle bool

	// noHoldDown disables flap damping. With damping, a recovered region regains
	// its clients over 30 s, during which routing depends on timing and load.
	noHoldDown bool
	// keys are the API keys of the background traffic. They are nil in tests, which send none.
	keys *keyring.Ring
}

func (o *Options) registry() *prometheus.Registry {
	if o.Registry == nil {
		return prometheus.NewRegistry()
	}
	return o.Registry()
}

// Event is a region state change seen by one director.
type Event struct {
	Director string
	controller.VerdictChange
}

// World is an in-process demo cluster.
type World struct {
	opts        Options
	sites       []*site
	directors   []*node.Node
	failed      chan error                         // buffers one unexpected agent exit
	impairment  atomic.Pointer[sockets.Impairment] // applies to all gossip links
	authority   *fleet.Authority
	operator    *fleet.Identity // signs the demo's drains and the user's overrides
	operatorDir string          // holds the operator's certificate; empty if it has not been saved
}

// New creates a cluster and binds the directors' addresses. Call [World.Run] to start the
// regions and, eventually, to release the addresses. The error wraps [layout.ErrTaken] if
// an address is in use.
func New(ctx context.Context, o Options) (*World, error) {
	if err := o.Layout.Check(); err != nil {
		return nil, err
	}
	if err := o.Layout.TryAll(ctx); err != nil {
		return nil, err
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	w := &World{opts: o, failed: make(chan error, 1)}
	w.impairment.Store(&sockets.Impairment{})
	now := time.Now()
	authority, err := fleet.NewAuthority("demo", now, certLifetime)
	if err != nil {
		return nil, err
	}
	w.authority = authority
	if w.operator, err = authority.Issue(fleet.Request{Role: fleet.RoleOperator, Name: cluster.Operator}, now); err != nil {
		return nil, err
	}
	common := w.gossipOptions(authority)
	if err := w.makeSites(authority, common, now); err != nil {
		return nil, err
	}
	if err := w.makeDirectors(authority, common, now); err != nil {
		w.killDirectors()
		return nil, err
	}
	return w, nil
}

// NewAnywhere is like [New], but picks a free loopback /16 at random.
func NewAnywhere(ctx context.Context, o Options) (*World, error) {
	const attempts = 20 // out of 254 possible networks
	for attempt := 1; ; attempt++ {
		o.Layout = layout.Random()
		w, err := New(ctx, o)
		if err == nil || attempt == attempts || !errors.Is(err, layout.ErrTaken) {
			return w, err
		}
	}
}

// gossipOptions returns the gossip options shared by all members.
func (w *World) gossipOptions(authority *fleet.Authority) gossip.Options {
	key := make([]byte, ring.Size)
	_, _ = rand.Read(key) // never fails
	var seeds []string
	for d := range layout.Directors {
		seeds = append(seeds, w.opts.Layout.DirectorGossip(d).String())
	}
	for r := range layout.Places {
		seeds = append(seeds, w.opts.Layout.AgentGossip(r).String())
	}
	o := gossip.DefaultOptions()
	o.Roots, o.Keys, o.Label, o.Seeds = fleet.NewRoots(authority), [][]byte{key}, "demo", gossip.StaticSeeds(seeds...)
	return o
}

func (w *World) makeSites(authority *fleet.Authority, common gossip.Options, now time.Time) error {
	for i, p := range layout.Places {
		s := &site{Place: p, index: i, where: w.opts.Layout, gate: new(gate), gossip: common, epochs: &epochs{},
			world: &w.opts, log: w.opts.Logger.With("region", p.ID), failed: w.failed}
		s.listen = s.gate.listen
		var err error
		s.identity, err = authority.Issue(fleet.Request{
			Role: fleet.RoleRegion, Name: string(p.ID), Grant: fleet.Grant{Endpoints: []core.Endpoint{s.endpoint()}},
		}, now)
		if err != nil {
			return err
		}
		s.gossip.Impair = w.impair(s.gate)
		s.makePods()
		w.sites = append(w.sites, s)
	}
	return nil
}

func (w *World) makeDirectors(authority *fleet.Authority, common gossip.Options, now time.Time) error {
	earth, err := geo.Default()
	if err != nil {
		return err
	}
	for d := range layout.Directors {
		identity, err := authority.Issue(fleet.Request{Role: fleet.RoleDirector, Name: layout.DirectorName(d)}, now)
		if err != nil {
			return err
		}
		o := w.directorOptions(d)
		o.Geo = earth
		o.Gossip = common
		o.Gossip.Name, o.Gossip.Identity, o.Gossip.Bind = layout.DirectorName(d), identity, w.opts.Layout.DirectorGossip(d)
		o.Gossip.Impair = w.impair(nil)
		n, err := node.New(o)
		if err != nil {
			return err
		}
		w.directors = append(w.directors, n)
	}
	return nil
}

func (w *World) directorOptions(d int) node.Options {
	l := w.opts.Layout
	o := node.DefaultOptions()
	o.Zone.Name, o.Zone.Serial = layout.Zone, 1
	for i := range layout.Directors {
		o.Zone.NS = append(o.Zone.NS, dnsserver.NameServer{Name: layout.DirectorName(i), Addrs: []netip.Addr{l.DNS(i).Addr()}})
		o.RouteAddrs = append(o.RouteAddrs, l.Redirect(i).Addr())
	}
	o.DNS = []string{l.DNS(d).String()}
	if at, ok := l.DNS6(); ok && d == 0 {
		o.DNS = append(o.DNS, at.String())
	}
	o.Hold = 2 * time.Second // short hold-down, because demo users fail regions repeatedly
	if w.opts.noHoldDown {
		o.Hold = 0
	}
	o.Rate = rrl.Options{} // no rate limit: all clients share a loopback address
	o.Redirect, o.Admin.Listen = []string{l.Redirect(d).String()}, l.Admin(d).String()
	o.Location, o.Scheme, o.Port, o.Why = redirect.ByEndpoint, "http", l.Port, true
	o.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}
	o.Logger = diagnostics.Attach(w.opts.Logger.With("director", layout.DirectorName(d)), w.opts.Version)
	o.Registry = w.opts.registry()
	o.Demo = func(ctx context.Context, a adminapi.DemoAction) error {
		// Pods and agents that the action starts must outlive the request.
		return w.Do(context.WithoutCancel(ctx), Order{Do: a.Action, Region: a.Region})
	}
	o.OnPlan = func(c controller.Change) {
		for _, v := range c.Verdicts {
			if w.opts.Tell != nil {
				w.opts.Tell(Event{layout.DirectorName(d), v})
			}
		}
	}
	return o
}

// killDirectors closes the directors' sockets.
func (w *World) killDirectors() {
	for _, n := range w.directors {
		n.Kill()
	}
}

// Run runs the cluster until ctx is canceled, then shuts it down gracefully, even if
// startup is incomplete. The error names the region or director that failed. Call Run
// only once.
func (w *World) Run(ctx context.Context) error {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", w.opts.Layout.Control().String())
	if err != nil {
		w.killDirectors()
		return errors.Join(fmt.Errorf("listen on the control address: %w", err), w.shutdown())
	}
	g, parts := errgroup.WithContext(ctx)
	g.Go(func() error { return w.serveControl(parts, listener) })
	for d, n := range w.directors {
		g.Go(func() error {
			if err := n.Run(parts); err != nil {
				return fmt.Errorf("director %s: %w", layout.DirectorName(d), err)
			}
			return nil
		})
	}
	g.Go(func() error { return w.start(parts) })
	g.Go(func() error {
		select {
		case err := <-w.failed:
			return err
		case <-parts.Done():
			return nil
		}
	})
	g.Go(func() error {
		<-parts.Done()
		return w.shutdown()
	})
	return g.Wait()
}

// start starts the regions. Cancellation during startup is not an error.
func (w *World) start(ctx context.Context) error {
	for _, s := range w.sites {
		if err := s.start(ctx); err != nil {
			if ctx.Err() != nil {
				return nil //nolint:nilerr // canceled; Run stops whatever has started
			}
			return err
		}
	}
	return nil
}

// shutdown stops all regions permanently.
func (w *World) shutdown() error {
	var ends errgroup.Group
	for _, s := range w.sites {
		ends.Go(s.shutdown)
	}
	return ends.Wait()
}

// site returns the region with the given ID.
func (w *World) site(id string) (*site, error) {
	var known []string
	for _, s := range w.sites {
		if string(s.ID) == id {
			return s, nil
		}
		known = append(known, string(s.ID))
	}
	return nil, fmt.Errorf("unknown region %q: must be one of %v", id, known)
}
