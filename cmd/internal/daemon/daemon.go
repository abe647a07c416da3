// Package daemon runs an agent, a director or the gateway of rhumb serve: it loads and reloads the configuration, keeps
// certificates valid, and holds the state directory.
//
// access.go decides who is served, and usage.go where a daemon keeps its usage.
// heap.go limits the memory that open streams hold. serve_state.go takes the state directory from a draining process.
// advertised.go lets a director follow its host name.
package daemon

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/accessfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/reload"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/autotls"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/expiry"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/handover"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/telemetry"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/internal/transport/sock"
)

// daemon is an agent or a director with options O.
type daemon[O any] interface {
	Run(ctx context.Context) error
	Reload(o O) error
	// ReloadFailed is the Failed of a [reload.Watcher].
	ReloadFailed(error)
	Admin() *admin.Mux
	autotls.Presenter
}

// daemonEnv holds a daemon's logger, metrics registry and build information.
type daemonEnv struct {
	level    *slog.LevelVar
	log      *slog.Logger
	registry *prometheus.Registry
	build    telemetry.Build
	expiry   expiry.Monitor
	metrics  metricsPort
	acme     *autotls.Manager // nil without an automatic certificate

	file    string                      // of the configuration
	reload  func(context.Context) error // reads it again
	gateway home.Gateway                // set for an agent outside any fleet

	running  *config.Config              // nil until the daemon has started
	policies map[string]*accessfile.File // the last valid policy file, by its path

	token, tokenFile string // the generated admin token, and where it is stored
	usagePath        string // the default usage file of an agent, or the totals of a director
}

// AdaptOptions gets a pointer to a daemon's options before they apply. A test replaces it to supply a network in memory.
var AdaptOptions = func(any) {}

// role describes how to run one kind of daemon.
type role[O any] struct {
	name        string
	keyRule     home.KeyRule // of an agent
	options     func(*config.Config, *daemonEnv) (O, error)
	start       func(O, *daemonEnv) (daemon[O], error)
	credentials func(*config.Config, O) credentials
	// process, if set, reports on the daemon to systemd.
	process *handover.Process
	// watched, if set, returns the files that options reads although the configuration does not name them.
	watched func(cfg *config.Config, file string) []string
	// stored, if set, returns the keys and routes among those.
	stored func(cfg *config.Config, file string) home.Gateway
	// textLogger, if set, replaces the logger of the format text.
	textLogger func(io.Writer, slog.Leveler) *slog.Logger
}

// PrepareFunc loads a configuration file and binds the daemon's ports. It returns the function that runs the daemon.
type PrepareFunc func(logTo io.Writer, file string, src config.Source) (serve func(context.Context) error, err error)

// prepare is a [PrepareFunc].
func (r role[O]) prepare(logTo io.Writer, file string, src config.Source) (serve func(context.Context) error, err error) {
	src.Role = r.name
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP) // register first: by default SIGHUP kills the process
	defer func() {
		if err != nil {
			signal.Stop(hangup)
		}
	}()
	cfg, k, err := r.load(logTo, file, src)
	if err != nil {
		return nil, err
	}
	w := r.watcher(cfg, k, file, src)
	w.Hangup, k.file, k.reload = hangup, file, w.ReloadNow
	var d daemon[O]
	o, err := r.options(cfg, k)
	if err == nil {
		AdaptOptions(&o)
		err = k.useCredentials(cfg, r.credentials(cfg, o), func() (err error) {
			d, err = r.start(o, k)
			return err
		})
	}
	if err != nil && file != "" {
		err = fmt.Errorf("%s: %w", file, err)
	}
	if err != nil {
		return nil, err
	}
	r.mountPending(d.Admin(), w, k.log, file, cmp.Or(k.gateway.Command, r.name))
	k.registry.MustRegister(&k.expiry)
	return func(ctx context.Context) error {
		defer signal.Stop(hangup)
		defer k.metrics.close()
		g, ctx := errgroup.WithContext(ctx)
		ctx, stop := context.WithCancel(ctx)
		g.Go(func() error {
			defer stop()
			if r.process != nil {
				defer r.process.Supervise(ctx, d.Admin().CheckLiveness, k.log)()
			}
			return d.Run(ctx)
		})
		g.Go(func() error { return r.watch(ctx, w, d, k) })
		g.Go(func() error { return k.expiry.Run(ctx, k.log) })
		g.Go(func() error { return k.runACME(ctx, d) })
		return g.Wait()
	}, nil
}

// useCredentials notes cfg as running, and updates the metrics port and the expiry warnings, if apply, which starts or reloads the daemon, succeeds.
func (k *daemonEnv) useCredentials(cfg *config.Config, c credentials, apply func() error) error {
	if err := k.metrics.update(cfg.Admin, c.public.config, apply); err != nil {
		return err
	}
	k.expiry.Set(c.expiring(cfg))
	k.running = cfg
	return nil
}

// load reads the configuration and sets up logging and metrics.
func (r role[O]) load(logTo io.Writer, file string, src config.Source) (*config.Config, *daemonEnv, error) {
	var warnings strict.Problems
	src.Serving, src.Warn = true, func(p strict.Problem) { warnings = append(warnings, p) }
	cfg, err := config.Load(file, src)
	if err != nil {
		return nil, nil, err
	}
	if !slices.Contains(cfg.Roles(), r.name) {
		return nil, nil, fmt.Errorf("%s has no section %q; use it with rhumb %s", file, r.name, cfg.Roles()[0])
	}
	k := &daemonEnv{level: new(slog.LevelVar), build: telemetry.ReadBuild(), policies: map[string]*accessfile.File{}}
	k.metrics.env = k
	k.registry = telemetry.NewRegistry(k.build)
	level, err := telemetry.ParseLevel(cfg.Log.Level)
	if err != nil {
		return nil, nil, err
	}
	k.level.Set(level)
	k.log, err = telemetry.NewLogger(logTo, k.level, cfg.Log.Format)
	if err != nil {
		return nil, nil, err
	}
	if r.textLogger != nil && cfg.Log.Format == "text" {
		k.log = r.textLogger(logTo, k.level)
	}
	k.log = diagnostics.Attach(k.log, k.build.Version)
	diagnostics.FollowCongestionControl(k.log, sock.CongestionControl)
	AdoptLog(logTo, k.log)
	if queue, ok := logTo.(*telemetry.Queue); ok {
		queue.Register(k.registry)
	}
	for _, p := range warnings {
		k.warn(p)
	}
	return cfg, k, nil
}

func (k *daemonEnv) warn(p strict.Problem) {
	k.log.Warn("configuration problem found", "warning", p.String())
}

// watcher returns a watcher whose baseline is the configuration just loaded.
func (r role[O]) watcher(cfg *config.Config, k *daemonEnv, file string, src config.Source) *reload.Watcher {
	src.Serving, src.Warn = true, k.warn
	var others []string
	if r.watched != nil {
		others = r.watched(cfg, file)
	}
	w := reload.New(file, src, cfg, others...)
	w.Log, w.Registry = k.log, k.registry
	return w
}

// watch applies configuration changes to d until ctx is canceled.
func (r role[O]) watch(ctx context.Context, w *reload.Watcher, d daemon[O], k *daemonEnv) error {
	w.Apply = func(updated *config.Config) error {
		level, err := telemetry.ParseLevel(updated.Log.Level)
		if err != nil {
			return err
		}
		o, err := r.options(updated, k)
		if err != nil {
			return err
		}
		AdaptOptions(&o)
		if err := k.useCredentials(updated, r.credentials(updated, o), func() error { return d.Reload(o) }); err != nil {
			return err
		}
		k.level.Set(level)
		return nil
	}
	w.Failed = d.ReloadFailed
	return w.Run(ctx)
}

// AdoptLog makes log, which writes to stderr, the destination of the queue's warnings and of the standard
// logger. net/http's client and the trace exporter use that logger, which would otherwise block.
func AdoptLog(stderr io.Writer, log *slog.Logger) {
	if queue, ok := stderr.(*telemetry.Queue); ok {
		queue.ReportTo(log)
		slog.SetDefault(log) //nolint:forbidigo // only for libraries that accept no logger
	}
}
