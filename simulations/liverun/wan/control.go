package wan

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/internal/access/admin"
)

// DefaultSocket is the default path of the control socket.
const DefaultSocket = "/run/rhumb-wan.sock"

// State is a snapshot of a running WAN.
type State struct {
	PID   int         `json:"pid"`
	Sites []Site      `json:"sites"`
	Links []LinkState `json:"links"`
	Clock Punctuality `json:"clock"`
}

// State returns a snapshot of the WAN.
func (w *WAN) State() State {
	s := State{PID: os.Getpid(), Sites: w.Sites(), Links: w.Links()}
	w.mu.Lock()
	defer w.mu.Unlock()
	s.Clock = w.clock
	return s
}

// Up opens a WAN and calls ready, then forwards packets and serves the control socket
// until ctx is canceled.
func Up(ctx context.Context, o Options, socket string, ready func(State) error) error {
	l, err := Listen(ctx, socket)
	if err != nil {
		return err
	}
	defer func() { _ = l.Close() }() // in case Serve is never reached
	w, err := Open(ctx, o)
	if err != nil {
		return err
	}
	if err := ready(w.State()); err != nil {
		return errors.Join(err, w.Close())
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return w.Run(ctx) })
	g.Go(func() error { return w.Serve(ctx, l) })
	return errors.Join(g.Wait(), w.Close())
}

// Listen opens a Unix socket that only the current user can access. It replaces a stale
// socket, and fails if another WAN is listening there.
func Listen(ctx context.Context, socket string) (net.Listener, error) {
	var d net.Dialer
	c, err := d.DialContext(ctx, "unix", socket)
	switch {
	case err == nil:
		return nil, errors.Join(fmt.Errorf("a WAN is already running at %s; stop it or use another --socket", socket), c.Close())
	case errors.Is(err, syscall.ECONNREFUSED):
		if err := os.Remove(socket); err != nil {
			return nil, err
		}
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "unix", socket)
	if err != nil {
		return nil, fmt.Errorf("%w; run as root (sudo), with --socket in an existing directory", err)
	}
	if err := os.Chmod(socket, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// Routes of the control API, which is JSON over HTTP.
const (
	statePath = "/api/v1/wan"
	orderPath = "/api/v1/orders"
)

// Serve serves the control API on l until ctx is canceled.
func (w *WAN) Serve(ctx context.Context, l net.Listener) error {
	m := admin.NewMux(prometheus.NewRegistry(), func() error { return nil }, slog.New(slog.DiscardHandler))
	m.Handle("GET "+statePath, func(*http.Request) (any, error) { return w.State(), nil })
	m.Handle("POST "+orderPath, func(r *http.Request) (any, error) {
		var o Order
		if err := admin.Read(r, &o); err != nil {
			return nil, err
		}
		links, err := w.Apply(o)
		if err != nil {
			return nil, admin.Invalid("%w", err)
		}
		return Outcome{links}, nil
	})
	return m.Serve(ctx, l)
}
