package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/connect"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/localonly"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

// defaultConnectAddr is the default listen address of rhumb connect.
const defaultConnectAddr = "127.0.0.1:8410"

// minRegionTimeout leaves a ping time for one round trip between continents.
const minRegionTimeout = time.Second

type connectFlags struct {
	listen               string
	regionTimeout, grace time.Duration
	pages                pageFlags
}

func newConnect() *cobra.Command {
	var f connectFlags
	cmd := &cobra.Command{
		Use:   "connect URL",
		Short: "Run a local proxy that moves an application's requests when a region is lost",
		Long: `Run a proxy beside an application. URL is the fleet's redirector. Use the printed
address as the base URL of any SDK, for HTTP or gRPC, with the application's own
API key.

The proxy connects to the best region directly. If that region dies or falls
silent, it retries requests and continues streams in the next one. It verifies
TLS with the system's CAs; set SSL_CERT_FILE for a private one. It honors
HTTPS_PROXY, HTTP_PROXY and NO_PROXY.`,
		Example: "  rhumb connect https://route.inference.example.com",
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return f.run(cmd, args[0]) },
	}
	cmd.Flags().StringVar(&f.listen, "listen", defaultConnectAddr, "`address` for the application")
	cmd.Flags().DurationVar(&f.regionTimeout, "region-timeout", place.RegionTimeout, "`time` within which a region that answers no ping is given up")
	cmd.Flags().DurationVar(&f.grace, "grace", 25*time.Second, "`time` that running requests get to finish at shutdown")
	f.pages.register(cmd)
	return cmd
}

func (f *connectFlags) run(cmd *cobra.Command, target string) error {
	u, err := connect.ParseURL(target)
	if err != nil {
		return badInput{fmt.Errorf("rhumb connect: %w", err)}
	}
	if f.regionTimeout < minRegionTimeout {
		return badInput{fmt.Errorf("--region-timeout %v: want at least %v", f.regionTimeout, minRegionTimeout)}
	}
	if _, _, err := net.SplitHostPort(f.listen); err != nil { // net.Listen takes "" for every interface
		return badInput{fmt.Errorf("--listen %q: want HOST:PORT, such as %s", f.listen, defaultConnectAddr)}
	}
	if err := f.pages.check(); err != nil {
		return badInput{err}
	}
	l, err := new(net.ListenConfig).Listen(cmd.Context(), "tcp", f.listen)
	if err != nil {
		return badInput{fmt.Errorf("--listen %s: %w; choose a free HOST:PORT", f.listen, err)}
	}
	queueStreams(cmd)
	log := slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
	daemon.AdoptLog(cmd.ErrOrStderr(), log)
	p := connect.New(connect.Options{URL: u, RegionTimeout: f.regionTimeout, Logger: log})
	rule := f.pages.rule([]string{f.listen}, f.pages.origins)
	server := gateway.NewServer(localonly.Guard(p, func() *localonly.Rule { return rule }, log), gateway.DefaultHeadLimits(), log)
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(l) }()

	addr := l.Addr().(*net.TCPAddr).AddrPort()
	if !addr.Addr().IsLoopback() {
		log.Warn("other machines can reach this address, and their API keys would travel to it without TLS", "listen", addr)
	}
	ranked, err := p.Start(cmd.Context())
	if err != nil {
		log.Warn("requests fail until a director gives a route", "error", err)
	}
	debug.FreeOSMemory() // an idle proxy would keep the garbage of its start for minutes
	if err := show(cmd, connected{URL: localURL(addr), Regions: append([]core.RegionID{}, ranked...)}); err != nil {
		return errors.Join(err, server.Close())
	}
	select {
	case err := <-failed:
		return err
	case <-cmd.Context().Done():
		return f.shutDown(server, p)
	}
}

// shutDown lets running requests finish.
func (f *connectFlags) shutDown(server *http.Server, p *connect.Proxy) error {
	ctx, cancel := context.WithTimeout(context.Background(), f.grace)
	defer cancel()
	p.Dismiss()
	if err := server.Shutdown(ctx); err != nil {
		return server.Close()
	}
	p.Close()
	return nil
}

// connected is the output of rhumb connect.
type connected struct {
	URL     string          `json:"url"`
	Regions []core.RegionID `json:"regions"`
}

// String returns the text form.
func (c connected) String() string {
	text := "Listening at " + c.URL + "."
	if len(c.Regions) > 0 {
		text += fmt.Sprintf(" The best of %d regions is %s.", len(c.Regions), c.Regions[0])
	}
	return text + "\n\n  export OPENAI_BASE_URL=" + c.URL + "/v1\n  export ANTHROPIC_BASE_URL=" + c.URL + "\n"
}
