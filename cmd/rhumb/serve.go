package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/localonly"
	"github.com/rhumb-lb/rhumb/cmd/internal/routesfile"
	"github.com/rhumb-lb/rhumb/internal/hostnet"
	"github.com/rhumb-lb/rhumb/regions/admin"
	"github.com/rhumb-lb/rhumb/regions/agent"
	"github.com/rhumb-lb/rhumb/regions/balance"
)

// The default addresses of rhumb serve. They avoid the ports of a director, and the engines' default ports: 8000 to 8002,
// 8080, 9000 and 30000.
const (
	defaultServeAddr  = config.ServeAddress
	defaultServeAdmin = "127.0.0.1:8488"
)

type serveFlags struct {
	config        string
	backends      []string
	listen, admin string
	keyFile       string // the backends' key
	keysFile      string // the clients' keys
	requireKeys   bool
	tls           config.TLS
	cacheAware    bool
	pages         pageFlags
}

func newServe() *cobra.Command {
	var f serveFlags
	cmd := &cobra.Command{
		Use:   "serve --backend URL [--backend URL ...]",
		Short: "Run a gateway for inference servers, with keys, usage and a dashboard",
		Long: `Run a gateway in front of OpenAI-compatible or Triton servers. It discovers the
backends' models, waits for one to be ready, and prints the dashboard's address
and a request to try. Backends may start later.

Clients need an API key from the moment that rhumb keys create has made one. Keys,
routes and usage records are kept in the state directory, which is $RHUMB_HOME or
~/.local/state/rhumb.

--config takes an agent's settings, such as agent.backends, providers and timeouts.
Flags override it. SIGHUP or a file change reloads it. SIGTERM or Ctrl-C lets
running requests finish, and a second signal stops the gateway immediately.`,
		Example: `  rhumb serve --backend http://localhost:8080,http://localhost:8081
  rhumb serve --backend http://gpu-1:8000 --listen :443 --tls-cert cert.pem --tls-key key.pem
  rhumb serve --config serve.yaml --require-keys`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	flags := cmd.Flags()
	flags.StringVarP(&f.config, "config", "c", "", "configuration `file`")
	flags.StringArrayVar(&f.backends, "backend", nil, "http or https `URL` of an inference server, which may have a path, with or without /v1; can be repeated")
	flags.StringVar(&f.listen, "listen", defaultServeAddr, "`address` for clients")
	flags.StringVar(&f.admin, "admin", defaultServeAdmin, "loopback `address` for the dashboard, metrics and admin API")
	flags.StringVar(&f.keysFile, "keys", "", "`file` of API keys, with the file \"pepper\" beside it (default: in the state directory)")
	flags.BoolVar(&f.requireKeys, requireKeysFlag, false, "refuse clients without an API key even if there are no keys; =false also serves them if the keys are lost")
	flags.StringVar(&f.tls.CertFile, "tls-cert", "", "PEM certificate `file`, which enables HTTPS")
	flags.StringVar(&f.tls.KeyFile, "tls-key", "", "PEM `file` with the certificate's private key")
	flags.StringVar(&f.keyFile, "backend-key-file", "", "`file` with the API key that is sent to every backend")
	flags.BoolVar(&f.cacheAware, "cache-aware", false, "send each request to the backend that has the start of its prompt cached")
	f.pages.register(cmd)
	cmd.MarkFlagsRequiredTogether("tls-cert", "tls-key")
	return cmd
}

// source checks the flags, and returns those that are settings.
func (f *serveFlags) source() (config.Source, error) {
	src := config.Source{Defaults: map[string]any{"log.level": "warn", "admin.listen": defaultServeAdmin, "agent.listen": []string{defaultServeAddr}}}
	switch {
	case f.config != "":
		src.Environ = os.Environ()
	case len(f.backends) == 0:
		return src, errors.New("--backend is required, for example: rhumb serve --backend http://localhost:8080")
	default:
		src.Text = []byte("agent: {}")
	}
	if _, _, err := net.SplitHostPort(f.listen); err != nil { // net.Listen takes "" for every interface
		return src, fmt.Errorf("--listen %q: want HOST:PORT, such as %s", f.listen, defaultServeAddr)
	}
	if f.admin = strings.Replace(f.admin, "localhost:", "127.0.0.1:", 1); admin.CheckAddress(f.admin) != nil {
		return src, fmt.Errorf("--admin %q: want a loopback address, such as %s; to reach it from elsewhere, use ssh -L or set admin in --config", f.admin, defaultServeAdmin)
	}
	if len(f.backends) > 0 {
		src.Set = append(src.Set, "agent.backends="+strings.Join(f.backends, ","))
	}
	if f.cacheAware {
		src.Set = append(src.Set, "agent.balance="+balance.CacheAwareName)
	}
	return src, errors.Join(checkBackendFlags(f.backends), f.pages.check())
}

// checkBackendFlags checks the values of --backend.
func checkBackendFlags(backends []string) error {
	if _, err := config.BackendSources(backends); err != nil {
		return fmt.Errorf("--backend %w", err)
	}
	return nil
}

func (f *serveFlags) keyRule(cmd *cobra.Command) keyRule {
	switch {
	case f.requireKeys:
		return keysAlways
	case cmd.Flags().Changed(requireKeysFlag):
		return keysIfFound
	default:
		return keysOnceCreated
	}
}

// serveRun is one run of rhumb serve.
type serveRun struct {
	*serveFlags
	cmd     *cobra.Command
	state   serveState
	release func() // nil if another process has the state directory

	adminListener net.Listener
	gateway       standalone
	banner        serving
	keyless       atomic.Pointer[localonly.Rule] // nil if clients need a key, which a web page lacks
}

// hasKeys reports whether the gateway runs, and requires API keys.
func (s *serveRun) hasKeys() bool { return s.gateway.Agent != nil && s.keyless.Load() == nil }

// guard applies the rule for web pages that goes with o.
func (s *serveRun) guard(o *agent.Options) {
	if o.Keys != nil {
		s.keyless.Store(nil)
	} else {
		s.keyless.Store(s.pages.rule(o.Listen, o.Origins))
	}
}

func (f *serveFlags) run(cmd *cobra.Command) error {
	src, err := f.source()
	if err != nil {
		return badInput{err}
	}
	if cmd.Flags().Changed("keys") && f.keysFile == "" {
		return badInput{errors.New("--keys is empty; name a file, or leave the flag out")}
	}
	queueStreams(cmd)
	s := &serveRun{serveFlags: f, cmd: cmd, state: openServeState(f.keysFile, f.keyRule(cmd))}
	defer s.close()
	if s.release, err = s.state.claim(); err != nil {
		cmd.PrintErrf("Warning: usage and daily limits start from zero with each run, because %v. Set $%s to another directory.\n", err, home.Variable)
	}
	r := role[agent.Options]{name: "agent", options: s.options, start: s.start, certificates: agentCertificates, textLogger: newServeLogger}
	r.watched = func(*config.Config, string) []string {
		return []string{s.state.Keys, s.state.Pepper, s.state.Routes, f.keyFile, f.tls.CertFile, f.tls.KeyFile}
	}
	serve, err := r.prepare(cmd.ErrOrStderr(), f.config, src)
	if err != nil {
		return err
	}
	// The admin API stays up while requests finish.
	running, stopped := context.WithCancel(context.WithoutCancel(cmd.Context()))
	g, ctx := errgroup.WithContext(cmd.Context())
	g.Go(func() error {
		defer stopped()
		return serve(ctx)
	})
	g.Go(func() error { return s.gateway.Admin().Serve(running, s.adminListener) })
	g.Go(func() error { return announce(ctx, cmd, s.gateway.Agent, s.banner, s.hasKeys) })
	g.Go(func() error {
		<-ctx.Done()
		reportDrain(running, cmd)
		return nil
	})
	return g.Wait()
}

func (s *serveRun) close() {
	if s.adminListener != nil {
		_ = s.adminListener.Close()
	}
	if s.release != nil && s.gateway.Agent == nil { // otherwise the gateway has released it
		s.release()
	}
}

// options returns those of the configuration, with the flags and the state directory applied.
func (s *serveRun) options(cfg *config.Config, k *daemonEnv) (agent.Options, error) {
	o, err := agentOptions(cfg, k)
	switch {
	case err != nil:
		return o, err
	case !o.Standalone:
		return o, errors.New("it has settings of a fleet; use it with rhumb agent")
	case o.Keys != nil && s.keysFile != "":
		return o, errors.New("both --keys and agent.auth name the API keys; remove one")
	}
	if s.adminListener == nil {
		if s.adminListener, err = s.listenAdmin(cfg.Admin.Listen); err != nil {
			return o, err
		}
	}
	o.Admin.Listen = ""
	if err := s.applyFlags(&o); err != nil {
		return o, err
	}
	if s.release != nil {
		o.Usage.File = cmp.Or(o.Usage.File, s.state.Usage)
		o.StateFile = cmp.Or(o.StateFile, s.state.Limits)
	}
	g := s.state.Gateway
	g.Usage, g.Limits = absolute(o.Usage.File), absolute(o.StateFile)
	g.Admin, g.TokenFile = plainAdmin(cfg, s.adminListener.Addr().String()), absolute(cfg.Admin.TokenFile)
	if o.Keys != nil {
		g.Keys, g.Pepper = absolute(cfg.Agent.Auth.KeysFile), absolute(cfg.Agent.Auth.PepperFile)
	} else if o.Keys, err = s.state.loadKeys(); err != nil {
		return o, err
	}
	if o.Keys == nil && s.hasKeys() {
		return o, errors.New("only a restart can open a gateway that requires API keys")
	}
	if s.gateway.Agent != nil {
		if err := checkNoLoop(cfg.Agent.Backends, s.gateway.Addrs()[0]); err != nil {
			return o, err
		}
	}
	s.backends, k.gateway = cfg.Agent.Backends, g
	o.Routes, err = routesfile.Apply(g.Routes, o.Routes)
	return o, err
}

// applyFlags puts the flags that are not settings into o.
func (s *serveRun) applyFlags(o *agent.Options) (err error) {
	if s.cmd.Flags().Changed("listen") {
		o.Listen = []string{s.listen}
	}
	o.Origins = slices.Concat(o.Origins, s.pages.origins)
	if s.keyFile != "" {
		if o.Upstream.Credential, err = config.ReadCredential(s.keyFile); err != nil {
			return fmt.Errorf("--backend-key-file: %w", err)
		}
	}
	if s.tls != (config.TLS{}) {
		if o.TLS, err = s.tls.Load(); err != nil {
			return fmt.Errorf("--tls-cert and --tls-key: %w", err)
		}
	}
	return nil
}

// listenAdmin binds the admin API. If the default address is taken, as by another rhumb serve, it takes a free port.
func (s *serveRun) listenAdmin(configured string) (net.Listener, error) {
	address, named := configured, s.cmd.Flags().Changed("admin")
	if named {
		address = s.admin
	}
	l, err := hostnet.Listen(s.cmd.Context(), "tcp", address)
	if err != nil && !named && address == defaultServeAdmin {
		l, err = hostnet.Listen(s.cmd.Context(), "tcp", "127.0.0.1:0")
	}
	if err != nil {
		return nil, fmt.Errorf("--admin: %w; choose a free address", err)
	}
	return l, nil
}

// start creates the agent and binds its gateway.
func (s *serveRun) start(o agent.Options, k *daemonEnv) (daemon[agent.Options], error) {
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
	s.banner = newBanner(a.Addrs()[0], s.adminListener.Addr().String(), &o, s.release != nil)
	s.cmd.PrintErr(listenNotice(a.Addrs()[0], &o))
	return servedGateway{s.gateway, s}, nil
}

// servedGateway is the daemon of rhumb serve.
type servedGateway struct {
	standalone
	server *serveRun
}

// Reload applies o, and reports when that closes the gateway.
func (g servedGateway) Reload(o agent.Options) error {
	if err := g.standalone.Reload(o); err != nil {
		return err
	}
	if o.Keys != nil && !g.server.hasKeys() {
		g.server.cmd.PrintErrln("Clients need an API key from now on.")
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
