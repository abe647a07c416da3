package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/telemetry"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/agent"
	"github.com/rhumb-lb/rhumb/regions/balance"
	"github.com/rhumb-lb/rhumb/regions/discovery"
)

// defaultServeAddr is the default listen address of rhumb serve. Its port avoids the engines' default
// ports: 8000 to 8002, 8080, 9000 and 30000.
const defaultServeAddr = "127.0.0.1:8400"

type serveFlags struct {
	backends        []string
	listen, keyFile string
	cacheAware      bool
}

func newServe() *cobra.Command {
	var f serveFlags
	cmd := &cobra.Command{
		Use:   "serve --backend URL [--backend URL ...]",
		Short: "Balance requests across inference servers, without configuration",
		Long: `Run an agent in front of OpenAI-compatible or Triton servers, without API keys,
a configuration file or a director. It discovers the backends' models, waits for
one to be ready and prints a request to try. Backends may start later.

Ctrl-C gives running requests one second to finish. For API keys, TLS, metrics or
several regions, use rhumb agent.`,
		Example: "  rhumb serve --backend http://localhost:8080 --backend http://localhost:8081",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	cmd.Flags().StringArrayVar(&f.backends, "backend", nil, "http or https `URL` of an inference server, with or without /v1; can be repeated")
	cmd.Flags().StringVar(&f.listen, "listen", defaultServeAddr, "`address` for clients")
	cmd.Flags().StringVar(&f.keyFile, "backend-key-file", "", "`file` with the API key that is sent to every backend")
	cmd.Flags().BoolVar(&f.cacheAware, "cache-aware", false, "send each request to the backend that has the start of its prompt cached")
	return cmd
}

// options returns the options of a standalone agent.
func (f *serveFlags) options() (agent.Options, error) {
	o := agent.DefaultOptions()
	o.Standalone, o.Region, o.Listen = true, "local", []string{f.listen}
	o.Linger, o.Grace, o.Version = 0, time.Second, telemetry.ReadBuild().Version
	if f.cacheAware {
		o.Balance = balance.CacheAwareName
	}
	if len(f.backends) == 0 {
		return o, errors.New("--backend is required, for example: rhumb serve --backend http://localhost:8080")
	}
	if _, _, err := net.SplitHostPort(f.listen); err != nil { // net.Listen takes "" for every interface
		return o, fmt.Errorf("--listen %q: want HOST:PORT, such as %s", f.listen, defaultServeAddr)
	}
	for i, backend := range f.backends {
		source, err := discovery.NewURL(backend)
		if err != nil {
			return o, fmt.Errorf("--backend %d of %d: %w", i+1, len(f.backends), err) // the URL may hold a secret
		}
		o.Sources = append(o.Sources, source)
	}
	if f.keyFile != "" {
		key, err := config.ReadCredential(f.keyFile)
		if err != nil {
			return o, fmt.Errorf("--backend-key-file: %w", err)
		}
		o.Upstream.Credential = key
	}
	return o, nil
}

func (f *serveFlags) run(cmd *cobra.Command) error {
	o, err := f.options()
	if err != nil {
		return badInput{err}
	}
	queueStreams(cmd)
	o.Logger = newServeLogger(cmd.ErrOrStderr())
	adoptLog(cmd.ErrOrStderr(), o.Logger)
	a, err := agent.New(o)
	if cause, ok := errors.AsType[*net.OpError](err); ok {
		return badInput{fmt.Errorf("--listen %s: %w; choose a free HOST:PORT, such as 127.0.0.1:8401", f.listen, cause.Err)}
	} else if err != nil {
		return badInput{err}
	}
	addr := a.Addrs()[0]
	for _, backend := range f.backends {
		if pointsAt(backend, addr) {
			a.Kill()
			return badInput{fmt.Errorf("--backend %s is this command's own address; choose another --listen", backend)}
		}
	}
	fmt.Fprint(cmd.ErrOrStderr(), listenNotice(addr))
	g, ctx := errgroup.WithContext(cmd.Context())
	g.Go(func() error { return a.Run(ctx) })
	g.Go(func() error { return announce(ctx, cmd, a) })
	return g.Wait()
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

// localURL returns the URL at which this machine reaches the listener at addr.
func localURL(addr netip.AddrPort) string {
	if addr.Addr().IsUnspecified() {
		addr = netip.AddrPortFrom(loopback, addr.Port())
	}
	return "http://" + addr.String()
}

// listenNotice returns the start-up message, with a warning if other machines can reach addr.
func listenNotice(addr netip.AddrPort) string {
	text := fmt.Sprintf("Listening on %s. Waiting for a backend with a ready model.\n", addr)
	if !addr.Addr().IsLoopback() {
		text += "Warning: there are no API keys, so anyone who can reach this address can use the backends. To require keys, use rhumb agent.\n"
	}
	return text
}

// announce prints an example request once a model is ready.
func announce(ctx context.Context, cmd *cobra.Command, a *agent.Agent) error {
	for {
		if model, frontend, ok := a.Ready(); ok {
			base := localURL(a.Addrs()[0])
			return show(cmd, serving{URL: base, Model: model, Example: exampleRequest(base, model, frontend)})
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// serving is the output of rhumb serve.
type serving struct {
	URL     string            `json:"url"`
	Model   regions.ModelName `json:"model"`
	Example string            `json:"example"`
}

// String returns the text form.
func (s serving) String() string {
	return fmt.Sprintf("Ready at %s. Try:\n\n  %s\n", s.URL, s.Example)
}

// exampleRequest returns a shell command that sends a request to model. The model's name comes from a
// backend and is not trusted, so it is escaped and quoted.
func exampleRequest(base string, model regions.ModelName, frontend regions.Frontend) string {
	path, body := "/v2/models/"+url.PathEscape(string(model))+"/generate", `{"text_input":"Hello","max_tokens":32}`
	if frontend == regions.OpenAI {
		name, _ := json.Marshal(model) // strings always marshal
		path, body = "/v1/chat/completions", `{"model":`+string(name)+`,"messages":[{"role":"user","content":"Hello"}],"max_tokens":32}`
	}
	return "curl " + shellQuote(base+path) + " -H 'Content-Type: application/json' \\\n    -d " + shellQuote(body)
}

// shellQuote returns s as one word of a POSIX shell.
func shellQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// newServeLogger returns a logger of warnings for a terminal. It omits attributes
// that matter only in a fleet and adds a hint to common connection errors.
func newServeLogger(w io.Writer) *slog.Logger {
	replace := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == "component" || a.Key == "region" {
			return slog.Attr{}
		}
		switch v := a.Value.Any().(type) {
		case time.Time:
			return slog.String(a.Key, v.Format(time.TimeOnly))
		case error:
			if a.Key == "err" && errors.Is(v, io.ErrUnexpectedEOF) {
				break // a request failed, so the backend has passed its health checks and its URL is right
			}
			if hint := backendHint(v); hint != "" {
				return slog.Group("", a.Key, v.Error(), "hint", hint)
			}
		}
		return a
	}
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: replace}))
}

// backendHint returns the likely remedy for a failure to reach a backend, or "".
func backendHint(err error) string {
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "start the backend or correct the port in --backend; rhumb keeps trying"
	case errors.As(err, new(*net.DNSError)):
		return "check the host name in --backend; rhumb keeps trying"
	case errors.As(err, new(tls.RecordHeaderError)):
		return "the backend does not use TLS; write http:// in --backend"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "use a host name that the certificate lists, and set SSL_CERT_FILE if its CA is private"
	case errors.Is(err, io.ErrUnexpectedEOF):
		return "the backend closed the connection; if it uses TLS, write https:// in --backend"
	default:
		return ""
	}
}
