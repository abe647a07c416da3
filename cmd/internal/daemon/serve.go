package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/localonly"
	"github.com/rhumb-lb/rhumb/cmd/internal/routesfile"
	"github.com/rhumb-lb/rhumb/internal/hostnet"
	"github.com/rhumb-lb/rhumb/internal/wakeup"
	"github.com/rhumb-lb/rhumb/regions/agent"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
)

// ServeAdmin is the default address of the admin API of rhumb serve.
const ServeAdmin = "127.0.0.1:8488"

// ServeOptions configure a [Server].
type ServeOptions struct {
	// File is the configuration file, or "" if Source has the text.
	File   string
	Source config.Source

	// These come from flags. Unless they are empty, they override the configuration.
	Listen, Admin  string
	KeysFile       string
	BackendKeyFile string
	TLS            config.TLS
	Origins        []string

	// PageRule returns the rule for web pages that applies while no key is required.
	PageRule func(listen, origins []string) *localonly.Rule

	// State names the files in the state directory, and Claim reserves it.
	State home.Gateway
	Claim func() (release func(), err error)
	// LoadKeys returns the API keys of State, or nil if the gateway is open to everyone.
	LoadKeys func() (*keyring.Ring, error)

	Stderr     io.Writer
	TextLogger func(io.Writer, slog.Leveler) *slog.Logger
}

// Server is one run of rhumb serve.
type Server struct {
	// Initial holds the options with which the agent started.
	Initial agent.Options

	opts     ServeOptions
	backends []string
	release  func() // nil if another process has the state directory
	serve    func(context.Context) error

	adminListener net.Listener
	gateway       standalone
	keyless       atomic.Pointer[localonly.Rule] // nil if clients need a key, which a web page lacks
}

// NewServer loads the configuration, claims the state directory and binds the ports. The caller must call Run.
func NewServer(ctx context.Context, o ServeOptions) (*Server, error) {
	release, err := o.Claim()
	if err != nil {
		fmt.Fprintf(o.Stderr, "Warning: usage and daily limits start from zero with each run, because %v. Set $%s to another directory.\n", err, home.Variable)
	}
	s := &Server{opts: o, release: release}
	r := role[agent.Options]{name: "agent", start: s.start, certificates: agentCertificates, textLogger: o.TextLogger}
	r.options = func(cfg *config.Config, k *daemonEnv) (agent.Options, error) { return s.options(ctx, cfg, k) }
	r.watched = func(*config.Config, string) []string {
		return []string{o.State.Keys, o.State.Pepper, o.State.Routes, o.BackendKeyFile, o.TLS.CertFile, o.TLS.KeyFile}
	}
	s.serve, err = r.prepare(o.Stderr, o.File, o.Source)
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// Run serves until ctx is canceled and the running requests have finished.
func (s *Server) Run(ctx context.Context) error {
	defer s.close()
	// The admin API stays up while requests finish.
	running, stopped := context.WithCancel(context.WithoutCancel(ctx))
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		defer stopped()
		return s.serve(ctx)
	})
	g.Go(func() error { return s.gateway.Admin().Serve(running, s.adminListener) })
	g.Go(func() error {
		<-ctx.Done()
		reportDrain(running, s.opts.Stderr)
		return nil
	})
	return g.Wait()
}

// reportDrain explains a shutdown that takes a while. running ends with the gateway.
func reportDrain(running context.Context, w io.Writer) {
	if wakeup.Sleep(running, time.Second) {
		fmt.Fprintln(w, "Waiting for running requests to finish. Signal again to stop immediately.")
	}
}

// Agent returns the gateway's agent.
func (s *Server) Agent() *agent.Agent { return s.gateway.Agent }

// AdminAddr returns the address of the admin API.
func (s *Server) AdminAddr() string { return s.adminListener.Addr().String() }

// HasState reports whether the gateway has claimed the state directory, in which commands find it.
func (s *Server) HasState() bool { return s.release != nil }

// HasKeys reports whether the gateway runs, and requires API keys.
func (s *Server) HasKeys() bool { return s.gateway.Agent != nil && s.keyless.Load() == nil }

// guard applies the rule for web pages that goes with o.
func (s *Server) guard(o *agent.Options) {
	if o.Keys != nil {
		s.keyless.Store(nil)
	} else {
		s.keyless.Store(s.opts.PageRule(o.Listen, o.Origins))
	}
}

func (s *Server) close() {
	if s.adminListener != nil {
		_ = s.adminListener.Close()
	}
	if s.release != nil && s.gateway.Agent == nil { // otherwise the gateway has released it
		s.release()
	}
}

// options returns those of the configuration, with the flags and the state directory applied.
func (s *Server) options(ctx context.Context, cfg *config.Config, k *daemonEnv) (agent.Options, error) {
	o, err := agentOptions(cfg, k)
	switch {
	case err != nil:
		return o, err
	case !o.Standalone:
		return o, errors.New("it has settings of a fleet; use it with rhumb agent")
	case o.Keys != nil && s.opts.KeysFile != "":
		return o, errors.New("both --keys and agent.auth name the API keys; remove one")
	}
	if s.adminListener == nil {
		if s.adminListener, err = s.listenAdmin(ctx, cfg.Admin.Listen); err != nil {
			return o, err
		}
	}
	o.Admin.Listen = ""
	if err := s.applyFlags(&o); err != nil {
		return o, err
	}
	if s.release != nil {
		o.Usage.File = cmp.Or(o.Usage.File, s.opts.State.Usage)
		o.StateFile = cmp.Or(cfg.Agent.StateFile, s.opts.State.Limits)
	}
	g := s.opts.State
	g.Usage, g.Limits = absolute(o.Usage.File), absolute(o.StateFile)
	g.Admin, g.TokenFile = plainAdmin(cfg, s.adminListener.Addr().String()), absolute(cfg.Admin.TokenFile)
	if o.Keys != nil {
		g.Keys, g.Pepper = absolute(cfg.Agent.Auth.KeysFile), absolute(cfg.Agent.Auth.PepperFile)
	} else if o.Keys, err = s.opts.LoadKeys(); err != nil {
		return o, err
	}
	if o.Keys == nil && s.HasKeys() {
		return o, errors.New("only a restart can open a gateway that requires API keys")
	}
	if s.gateway.Agent != nil {
		if err := checkNoLoop(cfg.Agent.Backends, s.gateway.Addrs()[0]); err != nil {
			return o, err
		}
	}
	s.backends, k.gateway = cfg.Agent.Backends, g
	err = routesfile.Apply(g.Routes, &o)
	return o, err
}

// applyFlags puts the flags that are not settings into o.
func (s *Server) applyFlags(o *agent.Options) (err error) {
	if s.opts.Listen != "" {
		o.Listen = []string{s.opts.Listen}
	}
	o.Origins = slices.Concat(o.Origins, s.opts.Origins)
	if s.opts.BackendKeyFile != "" {
		if o.Upstream.Credential, err = config.ReadCredential(s.opts.BackendKeyFile); err != nil {
			return fmt.Errorf("--backend-key-file: %w", err)
		}
	}
	if s.opts.TLS != (config.TLS{}) {
		if o.TLS, err = s.opts.TLS.Load(); err != nil {
			return fmt.Errorf("--tls-cert and --tls-key: %w", err)
		}
	}
	return nil
}

// listenAdmin binds the admin API. If the default address is taken, as by another rhumb serve, it takes a free port.
func (s *Server) listenAdmin(ctx context.Context, configured string) (net.Listener, error) {
	address, named := configured, s.opts.Admin != ""
	if named {
		address = s.opts.Admin
	}
	l, err := hostnet.Listen(ctx, "tcp", address)
	if err != nil && !named && address == ServeAdmin {
		l, err = hostnet.Listen(ctx, "tcp", "127.0.0.1:0")
	}
	if err != nil {
		return nil, fmt.Errorf("--admin: %w; choose a free address", err)
	}
	return l, nil
}

// start creates the agent and binds its gateway.
func (s *Server) start(o agent.Options, k *daemonEnv) (daemon[agent.Options], error) {
	o.Intercept = func(gateway http.Handler) http.Handler { return localonly.Guard(gateway, s.keyless.Load) }
	a, err := agent.New(o)
	if cause, ok := errors.AsType[*net.OpError](err); ok {
		return nil, fmt.Errorf("--listen %s: %w; choose a free HOST:PORT, such as 127.0.0.1:8401", o.Listen[0], cause.Err)
	} else if err != nil {
		return nil, err
	}
	if err := checkNoLoop(s.backends, a.Addrs()[0]); err != nil {
		a.Kill()
		return nil, err
	}
	s.gateway = newStandalone(a, k, s.release)
	s.guard(&o)
	s.Initial = o
	return servedGateway{s.gateway, s}, nil
}

// servedGateway is the daemon of rhumb serve.
type servedGateway struct {
	standalone
	server *Server
}

// Reload applies o, and reports when that closes the gateway.
func (g servedGateway) Reload(o agent.Options) error {
	if err := g.standalone.Reload(o); err != nil {
		return err
	}
	if o.Keys != nil && !g.server.HasKeys() {
		fmt.Fprintln(g.server.opts.Stderr, "Clients need an API key from now on.")
	}
	g.server.guard(&o)
	return nil
}

func checkNoLoop(backends []string, own netip.AddrPort) error {
	for _, backend := range backends {
		if pointsAt(backend, own) {
			return fmt.Errorf("--backend %s is this command's own address; choose another --listen", backend)
		}
	}
	return nil
}

// pointsAt reports whether a backend URL obviously refers to the gateway's own listen address,
// addr. The gateway would then forward requests to itself.
func pointsAt(backend string, addr netip.AddrPort) bool {
	u, err := url.Parse(backend)
	if err != nil || u.Port() != strconv.Itoa(int(addr.Port())) {
		return false
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	if ip.IsUnspecified() || strings.EqualFold(u.Hostname(), "localhost") {
		ip = loopback
	}
	return ip == addr.Addr() || ip.IsLoopback() && addr.Addr().IsUnspecified()
}

var loopback = netip.MustParseAddr("127.0.0.1")
