// Package admin implements the HTTP server behind the daemons' admin APIs: JSON
// handlers, /metrics, /healthz and /readyz. It rejects cross-site browser requests, and
// listens only on loopback unless it has TLS and a token.
//
// [LiveTLS] lets it and the daemons' other servers replace their certificates.
package admin

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

const (
	// requestTimeout bounds reading a request and writing its response. Both are
	// small.
	requestTimeout = 10 * time.Second

	// maxBody is the maximum request body size in bytes. The largest legitimate
	// request is an override.
	maxBody = 64 << 10

	metricsPath = "/metrics"
)

// Handler handles an admin request and returns a value to encode as JSON. An
// [Error] sets the HTTP status; any other error yields 500.
type Handler func(r *http.Request) (any, error)

// Quoter is a response with text that may quote a client's request, such as an engine's error. Only the admin token gets
// that text, so findings, events and metrics, which all readers share, must not have any.
type Quoter interface {
	// WithoutQuotes returns a copy without that text.
	WithoutQuotes() any
}

// Error is an error with an HTTP response status.
type Error struct {
	Status int
	Err    error
}

// Error returns the message sent to the caller.
func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *Error) Unwrap() error { return e.Err }

// NotFound returns an error with status 404.
func NotFound(format string, args ...any) error {
	return &Error{http.StatusNotFound, fmt.Errorf(format, args...)}
}

// Invalid returns an error with status 400.
func Invalid(format string, args ...any) error {
	return &Error{http.StatusBadRequest, fmt.Errorf(format, args...)}
}

// Mux authenticates and routes admin API requests.
type Mux struct {
	mux      *http.ServeMux
	log      *slog.Logger
	tls      *LiveTLS
	tokens   atomic.Pointer[tokens]       // nil if no token is required
	live     atomic.Pointer[func() error] // nil until SetLiveness
	patterns patterns

	isKeyless func() bool // nil until OpenWhile
}

// patterns lists the patterns that a [Mux] serves.
type patterns struct {
	all    []string
	public []string // those that need no token
}

// NewMux returns a Mux that serves registry at /metrics and the result of check
// at /healthz (200, or 503 with the error). It has no token or TLS until
// [Mux.Set].
func NewMux(registry *prometheus.Registry, check func() error, log *slog.Logger) *Mux {
	m := &Mux{mux: http.NewServeMux(), log: log, tls: NewLiveTLS(nil)}
	m.HandleHTTP("GET "+metricsPath, promhttp.HandlerFor(registry, promhttp.HandlerOpts{Registry: registry}))
	// Kubelets send no token, and the response reveals only the daemon's health.
	m.HandlePublic("GET /healthz", m.healthHandler(check))
	return m
}

// SetLiveness sets a check whose failure only a restart can fix. While it fails, so do /healthz and /readyz.
// With the query parameter live, they run no other check, which suits a liveness probe.
func (m *Mux) SetLiveness(check func() error) { m.live.Store(&check) }

// CheckLiveness runs the check that was set with [Mux.SetLiveness], if any.
func (m *Mux) CheckLiveness() error {
	if live := m.live.Load(); live != nil {
		return (*live)()
	}
	return nil
}

// HandleReadiness serves the result of check at /readyz (200, or 503 with the
// error). Like /healthz, it needs no token.
func (m *Mux) HandleReadiness(check func() error) {
	m.HandlePublic("GET /readyz", m.healthHandler(check))
}

func (m *Mux) healthHandler(check func() error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		err := m.CheckLiveness()
		if err == nil && !r.URL.Query().Has("live") {
			err = check()
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_, _ = io.WriteString(w, "ok\n")
	}
}

// Handle registers h for an [http.ServeMux] pattern.
func (m *Mux) Handle(pattern string, h Handler) {
	m.HandleHTTP(pattern, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxBody)
		v, err := h(r)
		if quoter, ok := v.(Quoter); ok && !m.tokens.Load().isFull(r) {
			v = quoter.WithoutQuotes()
		}
		status := http.StatusOK
		if err != nil {
			status = http.StatusInternalServerError
			if e, ok := errors.AsType[*Error](err); ok {
				status = e.Status
			}
			v = map[string]string{"error": err.Error()}
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store")
		w.WriteHeader(status)
		if err := json.NewEncoder(w).Encode(v); err != nil {
			m.log.Debug("failed to write admin API response", "error", err)
		}
	}))
}

// HandleHTTP registers a handler that writes its own response. Like [Mux.Handle], it must be called before the Mux
// starts to serve.
func (m *Mux) HandleHTTP(pattern string, h http.Handler) {
	m.mux.Handle(pattern, h)
	m.patterns.all = append(m.patterns.all, pattern)
}

// HandlePublic is like [Mux.HandleHTTP], but requests need no token. The handler must not reveal anything about the
// fleet.
func (m *Mux) HandlePublic(pattern string, h http.Handler) {
	m.HandleHTTP(pattern, h)
	m.patterns.public = append(m.patterns.public, pattern)
}

// Patterns returns the registered patterns.
func (m *Mux) Patterns() []string { return slices.Clone(m.patterns.all) }

// ServeHTTP rejects requests that lack the token or could come from a web page
// in an operator's browser. A page can reach loopback ports by DNS rebinding,
// which shows in the Host header, or by a cross-site form, which cannot send a
// JSON content type.
func (m *Mux) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	token := m.tokens.Load()
	if _, pattern := m.mux.Handler(r); !slices.Contains(m.patterns.public, pattern) && !m.Allows(r) {
		if token.isReadOnly(r) {
			http.Error(w, "this token is read-only; send the token from admin.token_file", http.StatusForbidden)
			return
		}
		w.Header().Set("WWW-Authenticate", "Bearer")
		http.Error(w, "send the admin token as Authorization: Bearer TOKEN", http.StatusUnauthorized)
		return
	}
	// Without a token, the Host header must be an IP address or localhost, which defeats DNS
	// rebinding. With a token this check is skipped: the token already defeats rebinding, and TLS
	// clients need to use host names. A generated token counts only if the request carries it.
	if (token == nil || token.generated && !token.isFull(r)) && !isIPOrLocalhost(r.Host) {
		http.Error(w, "without a token, the admin API requires an IP address or localhost in the Host header", http.StatusForbidden)
		return
	}
	if !isRead(r) && r.Header.Get("Content-Type") != "application/json" {
		http.Error(w, "send JSON, with Content-Type: application/json", http.StatusUnsupportedMediaType)
		return
	}
	m.mux.ServeHTTP(w, r)
}

// Check returns an error if o cannot be applied to the running server.
func (m *Mux) Check(o Options) error {
	return errors.Join(o.Check(), m.tls.Allows(o.TLS))
}

// Set applies the tokens and certificate of o, which must pass [Mux.Check].
func (m *Mux) Set(o Options) {
	m.tls.Set(o.TLS)
	m.tokens.Store(newTokens(o))
}

func isIPOrLocalhost(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	_, err := netip.ParseAddr(host)
	return err == nil || host == "localhost"
}

// Read decodes a JSON request body into v. It rejects unknown fields, so that
// typos are not silently ignored.
func Read(r *http.Request, v any) error {
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return Invalid("invalid request body: %w", err)
	}
	return nil
}

// Serve serves the API on l until ctx ends.
func (m *Mux) Serve(ctx context.Context, l net.Listener) error {
	s := &http.Server{
		Handler: m, ReadTimeout: requestTimeout, WriteTimeout: requestTimeout, IdleTimeout: requestTimeout,
		ErrorLog: slog.NewLogLogger(m.log.Handler(), slog.LevelDebug),
	}
	stop := context.AfterFunc(ctx, func() { _ = s.Close() })
	defer stop()
	if m.tls.On() {
		l = tls.NewListener(l, m.tls.Server("http/1.1")) // too little traffic to need HTTP/2
	}
	if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve admin API on %s: %w", l.Addr(), err)
	}
	return nil
}

// CheckAddress returns an error unless address is a loopback IP:port, as
// required for an admin API without TLS and a token.
func CheckAddress(address string) error {
	ap, err := netip.ParseAddrPort(address)
	if err != nil {
		return fmt.Errorf("admin address %q: want IP:port, like 127.0.0.1:8088: %w", address, err)
	}
	if !ap.Addr().IsLoopback() {
		return fmt.Errorf("admin address %s: without TLS and a token it must be a loopback address, like 127.0.0.1:%d", address, ap.Port())
	}
	return nil
}
