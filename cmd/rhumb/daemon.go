package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/cmd/internal/autotls"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/reload"
	"github.com/rhumb-lb/rhumb/cmd/internal/expiry"
	"github.com/rhumb-lb/rhumb/cmd/internal/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/routesfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/telemetry"
	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

func newAgent() *cobra.Command {
	var requireKeys bool
	cmd := agentRole(&requireKeys).command()
	addRequireKeys(cmd, &requireKeys)
	return cmd
}

const requireKeysFlag = "require-keys"

func addRequireKeys(cmd *cobra.Command, value *bool) {
	cmd.Flags().BoolVar(value, requireKeysFlag, false, "refuse a configuration with which the gateway would serve clients without an API key")
}

func newDirector() *cobra.Command { return directorRole().command() }

func agentRole(requireKeys *bool) role[agent.Options] {
	return role[agent.Options]{
		name: "agent", short: "Run the agent of a region",
		long: `Run the agent of a region. It discovers and probes inference pods, proxies
client requests to them and reports the region's status to the directors.

SIGTERM drains the agent; a second SIGTERM stops it immediately. SIGHUP or a
file change reloads the configuration.`,
		options: func(cfg *config.Config, k *daemonEnv) (agent.Options, error) {
			o, err := agentOptions(cfg, k)
			switch {
			case err != nil:
			case *requireKeys && o.Keys == nil:
				err = errors.New("agent.auth.mode is none, but --require-keys is given; set it to keys, or pass --require-keys=false")
			case o.Standalone:
				k.gateway = describeAgent(cfg, k.file)
				o.Routes, err = routesfile.Apply(k.gateway.Routes, o.Routes)
			}
			return o, err
		},
		start:        newAgentDaemon,
		certificates: agentCertificates,
		watched:      func(cfg *config.Config, file string) []string { return []string{describeAgent(cfg, file).Routes} },
	}
}

func agentOptions(cfg *config.Config, k *daemonEnv) (agent.Options, error) {
	o, err := cfg.AgentOptions(time.Now())
	if err != nil {
		return o, err
	}
	o.Logger, o.Registry, o.Version = k.log, k.registry, k.build.Version
	return o, k.secureGateway(cfg, &o)
}

func directorRole() role[node.Options] {
	return role[node.Options]{
		name: "director", short: "Run a director, which routes clients by DNS and HTTP redirect",
		long: `Run a director. It receives region status, plans traffic and routes clients by
DNS and HTTP redirect.

SIGTERM stops the director. SIGHUP or a file change reloads the configuration.`,
		options: func(cfg *config.Config, k *daemonEnv) (node.Options, error) {
			o, err := cfg.DirectorOptions(time.Now())
			if err != nil {
				return o, err
			}
			o.Logger, o.Registry = k.log, k.registry
			return o, k.secureRedirector(cfg, &o)
		},
		start:        func(o node.Options, _ *daemonEnv) (daemon[node.Options], error) { return node.New(o) },
		certificates: directorCertificates,
	}
}

// settingsHelp is appended to the help of both daemons.
const settingsHelp = `

Settings come from a YAML file; see docs/reference/config.md and the examples
deploy/agent.yaml and deploy/director.yaml. Validate it with rhumb check config.
These override the file, in increasing precedence and also across reloads:

  RHUMB_SECTION_KEY=VALUE    such as RHUMB_ZONE_TTL=30s
  --set section.key=VALUE    such as --set zone.ttl=30s

Separate list items with commas. A misspelled RHUMB_ variable is an error.`

// daemon is an agent or a director with options O.
type daemon[O any] interface {
	Run(ctx context.Context) error
	Reload(o O) error
}

// daemonEnv holds a daemon's logger, metrics registry and build information.
type daemonEnv struct {
	level    *slog.LevelVar
	log      *slog.Logger
	registry *prometheus.Registry
	build    telemetry.Build
	expiry   expiry.Monitor
	acme     *autotls.Manager // nil without an automatic certificate

	file    string                      // of the configuration
	reload  func(context.Context) error // reads it again
	gateway home.Gateway                // set for an agent outside any fleet
}

// adaptOptions gets a pointer to a daemon's options before they apply. A test replaces it to supply a network in memory.
var adaptOptions = func(any) {}

// role describes how to run one kind of daemon.
type role[O any] struct {
	name, short, long string
	options           func(*config.Config, *daemonEnv) (O, error)
	start             func(O, *daemonEnv) (daemon[O], error)
	certificates      func(O) []expiry.Certificate
	// watched, if set, returns the files that options reads although the configuration does not name them.
	watched func(cfg *config.Config, file string) []string
	// textLogger, if set, replaces the logger of the format text.
	textLogger func(io.Writer, slog.Leveler) *slog.Logger
}

func (r role[O]) command() *cobra.Command {
	var file string
	src := config.Source{Environ: os.Environ()}
	cmd := &cobra.Command{
		Use: r.name, Short: r.short, Long: r.long + settingsHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			queueStreams(cmd)
			serve, err := r.prepare(cmd.ErrOrStderr(), file, src)
			if err != nil {
				return err
			}
			return serve(cmd.Context())
		},
	}
	cmd.Flags().StringVarP(&file, "config", "c", "", "configuration `file`")
	cmd.Flags().StringArrayVar(&src.Set, "set", nil, "override a setting with `path=value`; can be repeated")
	_ = cmd.MarkFlagRequired("config") // fails only for an unknown flag
	return cmd
}

// prepareFunc loads a configuration file and binds the daemon's ports. It returns the function that runs the daemon.
type prepareFunc func(logTo io.Writer, file string, src config.Source) (serve func(context.Context) error, err error)

// prepare is a [prepareFunc].
func (r role[O]) prepare(logTo io.Writer, file string, src config.Source) (serve func(context.Context) error, err error) {
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP) // register first: by default SIGHUP kills the process
	defer func() {
		if err != nil {
			signal.Stop(hangup)
		}
	}()
	cfg, k, err := r.load(logTo, file, src)
	if err != nil {
		return nil, badInput{err}
	}
	w := r.watcher(cfg, k, file, src)
	w.Hangup, k.file, k.reload = hangup, file, w.ReloadNow
	var d daemon[O]
	o, err := r.options(cfg, k)
	if err == nil {
		adaptOptions(&o)
		d, err = r.start(o, k)
	}
	if err != nil && file != "" {
		err = fmt.Errorf("%s: %w", file, err)
	}
	if err != nil {
		return nil, badInput{err}
	}
	w.FilesAlways = k.gateway.Command != ""
	k.expiry.Set(r.certificates(o))
	k.registry.MustRegister(&k.expiry)
	return func(ctx context.Context) error {
		defer signal.Stop(hangup)
		g, ctx := errgroup.WithContext(ctx)
		ctx, stop := context.WithCancel(ctx)
		g.Go(func() error {
			defer stop()
			return d.Run(ctx)
		})
		g.Go(func() error { return r.watch(ctx, w, d, k) })
		g.Go(func() error { return k.expiry.Run(ctx, k.log) })
		g.Go(func() error { return k.runACME(ctx, d) })
		return g.Wait()
	}, nil
}

// load reads the configuration and sets up logging and metrics.
func (r role[O]) load(logTo io.Writer, file string, src config.Source) (*config.Config, *daemonEnv, error) {
	var warnings config.Problems
	src.Serving, src.Warn = true, func(p config.Problem) { warnings = append(warnings, p) }
	cfg, err := config.Load(file, src)
	if err != nil {
		return nil, nil, err
	}
	if !slices.Contains(cfg.Roles(), r.name) {
		return nil, nil, fmt.Errorf("%s has no section %q; use it with rhumb %s", file, r.name, cfg.Roles()[0])
	}
	k := &daemonEnv{level: new(slog.LevelVar), build: telemetry.ReadBuild()}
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
	adoptLog(logTo, k.log)
	if queue, ok := logTo.(*telemetry.Queue); ok {
		queue.Register(k.registry)
	}
	for _, p := range warnings {
		k.warn(p)
	}
	return cfg, k, nil
}

func (k *daemonEnv) warn(p config.Problem) {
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
		adaptOptions(&o)
		if err := d.Reload(o); err != nil {
			return err
		}
		k.level.Set(level)
		k.expiry.Set(r.certificates(o))
		return nil
	}
	if d, ok := d.(interface{ Review() error }); ok {
		w.Review = d.Review
	}
	if d, ok := d.(interface{ ReloadFailed(error) }); ok {
		w.Failed = d.ReloadFailed
	}
	return w.Run(ctx)
}
