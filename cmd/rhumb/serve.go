package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// The default addresses of rhumb serve. They avoid the ports of a director, and the engines' default ports: 8000 to 8002,
// 8080, 9000 and 30000.
const (
	defaultServeAddr  = config.ServeAddress
	defaultServeAdmin = daemon.ServeAdmin
)

type serveFlags struct {
	config        string
	backends      []string
	listen, admin string
	keyFile       string // the backends' key
	keysFile      string // the clients' keys
	tls           config.TLS
	cacheAware    bool
	cacheOverflow string
	pages         pageFlags
}

func newServe() *cobra.Command { return new(serveFlags).command() }

func (f *serveFlags) command() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve --backend URL [--backend URL ...]",
		Short: "Run a gateway for inference servers, with keys, usage and a dashboard",
		Long: `Run a gateway in front of OpenAI-compatible or Triton servers. It discovers the
backends' models, waits for one to be ready, and prints the dashboard's address
and a request to try. Backends may start later.

Clients need an API key if other machines can reach the gateway, and otherwise once
rhumb keys create has made one. Keys, routes, usage records and the admin token are
kept in the state directory, which is $RHUMB_HOME or ~/.local/state/rhumb.

--config takes an agent's settings, such as agent.backends, providers and timeouts.
Variables such as RHUMB_ADMIN_TOKEN_FILE give settings too, with or without a file.
They override the file, and flags override both. SIGHUP or a file change reloads it.

SIGTERM or Ctrl-C lets running requests finish, and a second signal stops the gateway
immediately. For an upgrade use rhumb restart, which refuses no client.`,
		Example: `  rhumb serve --backend http://localhost:8080,http://localhost:8081
  rhumb serve --backend http://gpu-1:8000 --listen :443 --tls-cert cert.pem --tls-key key.pem
  rhumb serve --config serve.yaml`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	flags := cmd.Flags()
	flags.StringVarP(&f.config, "config", "c", "", "configuration `file`")
	flags.StringArrayVar(&f.backends, "backend", nil, "http or https `URL` of an inference server, which may have USER:PASSWORD@ and a path, with or without /v1, and #engine=ENGINE&serve_as=NAME; can be repeated")
	flags.StringVar(&f.listen, "listen", defaultServeAddr, "`address` for clients")
	flags.StringVar(&f.admin, "admin", defaultServeAdmin, "loopback `address` for the dashboard, metrics and admin API")
	flags.StringVar(&f.keysFile, "keys", "", "`file` of API keys, with the file \"pepper\" beside it; rhumb keys overrides it")
	addRequireKeys(cmd)
	flags.StringVar(&f.tls.CertFile, "tls-cert", "", "PEM certificate `file`, which enables HTTPS")
	flags.StringVar(&f.tls.KeyFile, "tls-key", "", "PEM `file` with the certificate's private key")
	flags.StringVar(&f.keyFile, "backend-key-file", "", "`file` with the API key that is sent to every backend")
	flags.BoolVar(&f.cacheAware, "cache-aware", false, "prefer the backend that has the start of a prompt cached, as by default, even if the file sets another agent.balance")
	flags.StringVar(&f.cacheOverflow, "cache-overflow", "", "`action` when conversations outgrow the backends' caches: wait holds some long ones back for up to five minutes, spill (the default) only reports it, and ignore does neither")
	f.pages.register(cmd)
	cmd.MarkFlagsRequiredTogether("tls-cert", "tls-key")
	return cmd
}

// source checks the flags, and returns those that are settings.
func (f *serveFlags) source() (config.Source, error) {
	src := config.Source{
		Environ:  os.Environ(),
		Defaults: map[string]any{"log.level": "warn", "admin.listen": defaultServeAdmin, "agent.listen": []string{defaultServeAddr}},
	}
	if f.config == "" && len(f.backends) == 0 && os.Getenv("RHUMB_AGENT_BACKENDS") == "" {
		return src, errors.New("--backend is required, for example: rhumb serve --backend http://localhost:8080")
	}
	if _, _, err := net.SplitHostPort(f.listen); err != nil { // net.Listen takes "" for every interface
		return src, fmt.Errorf("--listen %q: want HOST:PORT, such as %s", f.listen, defaultServeAddr)
	}
	if f.admin = strings.Replace(f.admin, "localhost:", "127.0.0.1:", 1); admin.CheckAddress(f.admin) != nil {
		return src, fmt.Errorf("--admin %q: want a loopback address, such as %s; to reach it from elsewhere, use ssh -L or set admin in --config", f.admin, defaultServeAdmin)
	}
	if len(f.backends) > 0 {
		src.Flags = append(src.Flags, config.Flag{Name: "--backend", Path: "agent.backends", Value: strings.Join(f.backends, ",")})
	}
	switch f.cacheOverflow {
	case "":
	case "spill", "wait", "ignore":
		src.Flags = append(src.Flags, config.Flag{Name: "--cache-overflow", Path: "agent.cache_overflow", Value: f.cacheOverflow})
	default:
		return src, fmt.Errorf("--cache-overflow %q: want spill, wait or ignore", f.cacheOverflow)
	}
	if f.cacheAware {
		src.Flags = append(src.Flags, config.Flag{Name: "--cache-aware", Path: "agent.balance", Value: balance.CacheAwareName})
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

func (f *serveFlags) run(cmd *cobra.Command) error {
	src, err := f.source()
	if err != nil {
		return badInput{err}
	}
	if cmd.Flags().Changed("keys") && f.keysFile == "" {
		return badInput{errors.New("--keys is empty; name a file, or leave the flag out")}
	}
	if err := home.CheckNoService(); err != nil {
		return badInput{err}
	}
	isWatched := isInteractive(cmd.OutOrStdout())
	queueStreams(cmd)
	limitHeapGrowth()
	state := home.OpenServeState(f.keysFile, keyRule(cmd))
	o := daemon.ServeOptions{
		File: f.config, Source: src, KeysFile: f.keysFile, BackendKeyFile: f.keyFile, TLS: f.tls,
		Origins: f.pages.origins, Hosts: f.pages.hosts, PageRule: f.pages.rule,
		State:  &state,
		Stderr: cmd.ErrOrStderr(), TextLogger: newServeLogger,
	}
	if cmd.Flags().Changed("listen") {
		o.Listen = f.listen
	}
	if cmd.Flags().Changed("admin") {
		o.Admin = f.admin
	}
	s, err := daemon.NewServer(cmd.Context(), o)
	if err != nil {
		return badInput{err}
	}
	if s.HasState() {
		f.saveLaunch(cmd, state.Dir)
	}
	addr := s.Agent().Addrs()[0]
	banner := newBanner(s.AdminAddr(), &s.Initial, s.HasState())
	banner.signIn(s.Initial.Admin, s.TokenFile(), isWatched)
	cmd.PrintErr(listenNotice(addr, &s.Initial))
	s.Initial.Changes = nil // the agent has taken what it needs
	g, ctx := errgroup.WithContext(cmd.Context())
	ctx, stopped := context.WithCancel(ctx)
	g.Go(func() error {
		defer stopped()
		return s.Run(ctx)
	})
	g.Go(func() error { return announce(ctx, cmd, s.Agent(), s.Initial.TLS, banner, s.HasKeys) })
	return g.Wait()
}
