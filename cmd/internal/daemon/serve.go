package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/accessfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/handover"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/localonly"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
	"github.com/rhumb-lb/rhumb/internal/process/overlap"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// ServeAdmin is the default address of the admin API of rhumb serve.
const ServeAdmin = "127.0.0.1:8488"

// ServeOptions configure a [Server].
type ServeOptions struct {
	// File is the configuration file, or "" for none.
	File   string
	Source config.Source

	// These come from flags. Unless they are empty, they override the configuration.
	Listen, Admin  string
	KeysFile       string
	BackendKeyFile string
	TLS            config.TLS
	Origins        []string

	// Hosts are the public names by which clients reach the gateway although it listens on loopback.
	Hosts []string

	// PageRule returns the rule for web pages that applies while no key is required.
	PageRule func(listen, origins []string) *localonly.Rule

	// State is the state directory.
	State *home.ServeState

	Stderr     io.Writer
	TextLogger func(io.Writer, slog.Leveler) *slog.Logger
}

// Server is one run of rhumb serve.
type Server struct {
	// Initial holds the options with which the agent started.
	Initial agent.Options

	opts     ServeOptions
	backends []string
	serve    func(context.Context) error
	env      *daemonEnv
	process  *handover.Process
	noState  error // why it neither has the state directory nor is next to have it
	// nextLock is set while it waits for a draining process to leave the state directory.
	nextLock atomic.Pointer[os.File]

	adminListener net.Listener
	adminMoved    bool // ServeAdmin was taken
	gateway       standalone
	overlap       overlap.Gateway
	keyless       atomic.Pointer[localonly.Rule] // nil if clients need a key, which a web page lacks

	mu        sync.Mutex
	record    home.Gateway // what it announces
	adminAddr string
}

// NewServer loads the configuration, claims the state directory and binds the ports. The caller must call Run.
func NewServer(ctx context.Context, o ServeOptions) (*Server, error) {
	process, err := handover.New()
	if err != nil {
		return nil, err
	}
	s := &Server{opts: o, process: process}
	if err := s.claim(ctx); err != nil {
		return nil, err
	}
	r := role[agent.Options]{name: "agent", keyRule: o.State.Rule(), process: process, start: s.start, credentials: agentCredentials, textLogger: o.TextLogger}
	r.options = func(cfg *config.Config, k *daemonEnv) (agent.Options, error) { return s.options(ctx, cfg, k) }
	r.watched = func(*config.Config, string) []string {
		return []string{o.State.Keys, o.State.Pepper, o.State.Store().Path(), o.State.Routes, o.BackendKeyFile, o.TLS.CertFile, o.TLS.KeyFile}
	}
	r.stored = func(cfg *config.Config, _ string) home.Gateway {
		if cfg.Agent.Auth.KeysFile != "" {
			return home.Gateway{Command: home.Serve, Dir: o.State.Dir, Routes: o.State.Routes}
		}
		return o.State.Gateway
	}
	s.serve, err = r.prepare(o.Stderr, o.File, o.Source)
	if err != nil {
		s.close(err)
		return nil, err
	}
	return s, nil
}

// Run serves until ctx is canceled or another process has replaced this one, and the running requests have finished.
func (s *Server) Run(ctx context.Context) error {
	defer s.close(nil)
	running, stopped := context.WithCancel(context.WithoutCancel(ctx))
	administered, closeAdmin := context.WithCancel(running) // the admin API stays up while requests finish
	g, ctx := errgroup.WithContext(ctx)
	ctx, stop := context.WithCancel(ctx)
	serveAdmin := func(l net.Listener) { g.Go(func() error { return s.gateway.Admin().Serve(administered, l) }) }
	s.allowRestarts(ctx, stop, closeAdmin)

	var takeover sync.WaitGroup
	takeover.Add(1)
	s.overlap.BeforeClose(func() error {
		stop()
		takeover.Wait()
		return s.process.Finish()
	})
	g.Go(func() error {
		defer takeover.Done()
		return s.takeOver(ctx, serveAdmin)
	})
	g.Go(func() error {
		defer stopped()
		return s.serve(ctx)
	})
	serveAdmin(s.adminListener)
	<-ctx.Done()
	s.reportDrain(running)
	return g.Wait()
}

// Agent returns the gateway's agent.
func (s *Server) Agent() *agent.Agent { return s.gateway.Agent }

// AdminAddr returns the address of the admin API.
func (s *Server) AdminAddr() string { return s.adminListener.Addr().String() }

// HasState reports whether the gateway has claimed the state directory, in which commands find it.
func (s *Server) HasState() bool { return s.noState == nil }

// TokenFile returns the file of the admin token with which the gateway started, or "". Call it before Run.
func (s *Server) TokenFile() string { return s.env.gateway.TokenFile }

// HasKeys reports whether the gateway runs, and requires API keys.
func (s *Server) HasKeys() bool { return s.gateway.Agent != nil && s.keyless.Load() == nil }

// guard applies the rule for web pages that goes with o.
func (s *Server) guard(o *agent.Options) {
	if o.Keys != nil {
		s.keyless.Store(nil)
	} else {
		rule := s.opts.PageRule(o.Listen, o.Origins)
		rule.HostRemedy = "require API keys with rhumb keys create NAME" // the rule then ends
		s.keyless.Store(rule)
	}
}

func (s *Server) close(failure error) {
	s.process.Close(failure)
	s.leaveLine()
}

// options returns those of the configuration, with the flags and the state directory applied.
func (s *Server) options(ctx context.Context, cfg *config.Config, k *daemonEnv) (agent.Options, error) {
	o, err := agentOptions(cfg, k)
	switch {
	case err != nil:
		return o, err
	case !o.Standalone:
		return o, errors.New("it has settings of a fleet; use it with rhumb agent")
	case cfg.Agent.Auth.KeysFile != "" && s.opts.KeysFile != "":
		return o, errors.New("both --keys and agent.auth name the API keys; remove one")
	case cfg.Agent.ACME.Directory != "" && s.opts.TLS != (config.TLS{}):
		return o, errors.New("both --tls-cert and agent.acme give the gateway a certificate; remove one")
	}
	if err := s.keepUsage(cfg, &o); err != nil {
		return o, err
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
	g := s.opts.State.Gateway
	g.Usage, g.Limits = absolute(o.Usage.File), absolute(o.StateFile)
	g.Admin, g.HasPolicyFile = plainAdmin(cfg, s.AdminAddr()), cfg.PolicyFile != ""
	tokenName := home.TokenName
	if g.Admin == "" || !s.HasState() { // commands then find it only by its address
		tokenName = home.TokenNameAt(s.AdminAddr())
	}
	g.TokenFile = k.protectAdmin(cfg, &o.Admin, tokenName)
	auth := &cfg.Agent.Auth
	if auth.KeysFile != "" {
		g.Keys, g.Pepper = absolute(auth.KeysFile), absolute(auth.PepperFile)
	}
	signed, err := g.Store().Read()
	if err != nil {
		return o, err
	}
	o.Changes = signed.Set
	err = k.usePolicyFile(cfg, func(policy *accessfile.File) error {
		if auth.KeysFile == "" {
			if err := s.addOwnKeys(&o, signed.HasKeys() || policy.HasKeys(), auth.Unguarded(slices.Concat(o.Listen, s.opts.Hosts))); err != nil {
				return err
			}
		}
		return policy.ConfigureAgent(&o)
	})
	if err != nil {
		return o, err
	}
	limitKeyless(cfg, s.opts.State.Rule(), &o)
	if o.Keys == nil && s.HasKeys() {
		return o, errors.New("only a restart can open a gateway that requires API keys")
	}
	if s.gateway.Agent != nil {
		if err := checkNoLoop(cfg.Agent.Backends, s.gateway.Addrs()[0]); err != nil {
			return o, err
		}
	}
	s.backends, k.gateway = cfg.Agent.Backends, g
	return o, nil
}

// addOwnKeys puts the keys of the state directory or of --keys into o. A gateway with issuers need not have any.
// One that listens at an unguarded address requires keys even before it has any.
func (s *Server) addOwnKeys(o *agent.Options, hasSigned bool, unguarded string) (err error) {
	if _, absent := os.Lstat(s.opts.State.Keys); len(o.Issuers) > 0 && s.opts.KeysFile == "" && errors.Is(absent, fs.ErrNotExist) && !hasSigned {
		return nil
	}
	state := s.opts.State
	o.Keys, err = state.LoadKeys(hasSigned)
	if err != nil || o.Keys != nil || unguarded == "" || state.Rule() == home.KeysIfFound {
		return err
	}
	if s.process.IsSuccessor() && s.gateway.Agent == nil {
		return ErrWouldClose(unguarded)
	}
	state.RequireKeys()
	o.Keys, err = state.LoadKeys(hasSigned)
	return err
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
	bind := func(ctx context.Context, network, address string) (net.Listener, error) {
		l, err := hostnet.Listen(ctx, network, address)
		s.adminMoved = err != nil && !named && address == ServeAdmin
		if s.adminMoved {
			return hostnet.Listen(ctx, network, "127.0.0.1:0")
		}
		return l, err
	}
	l, err := s.process.ListenAdmin(bind)(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("--admin: %w; choose a free address", err)
	}
	return l, nil
}

// start creates the agent and binds its gateway.
func (s *Server) start(o agent.Options, k *daemonEnv) (daemon[agent.Options], error) {
	o.Intercept = func(gateway http.Handler) http.Handler { return localonly.Guard(gateway, s.keyless.Load, o.Logger) }
	listenThrough(s.process, &o)
	o.Standby = s.process.IsSuccessor() || s.isInLine()
	a, err := agent.New(o)
	if cause, ok := errors.AsType[*net.OpError](err); ok {
		remedy := "choose a free HOST:PORT, such as 127.0.0.1:8401"
		if errors.Is(cause, os.ErrPermission) {
			remedy = "a port below 1024 needs CAP_NET_BIND_SERVICE; choose a higher one, and in a container publish it, as with -p 443:8443"
		} else if s.process.IsSuccessor() {
			remedy = "if the old process has that port, stop and start the gateway instead"
		}
		return nil, fmt.Errorf("--listen %s: %w; %s", o.Listen[0], cause.Err, remedy)
	} else if err != nil {
		return nil, err
	}
	if err := checkNoLoop(s.backends, a.Addrs()[0]); err != nil {
		a.Kill()
		return nil, err
	}
	s.env, s.overlap, s.adminAddr = k, a.Overlap(), s.AdminAddr()
	reloadBoth := func(ctx context.Context) error {
		own := k.reload(ctx)
		return cmp.Or(s.process.ReloadOther(ctx), own)
	}
	s.gateway = newStandalone(a, o.TLS != nil, k, reloadBoth, s.setRecord)
	s.guard(&o)
	s.Initial = o
	releaseAfterReading(o.Changes)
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

func checkNoLoop(urls []string, own netip.AddrPort) error {
	for _, backend := range urls {
		if pointsAt(backend, own) {
			return fmt.Errorf("--backend %s is this command's own address; choose another --listen", backends.Redact(backend))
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
