package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/etag"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
)

// recordArrival adds a request to the client statistics, with its RTT if the
// client is connected directly. Requests that take only spare capacity are left out, or they would move other clients.
func (a *Agent) recordArrival(r *http.Request, req core.Request, direct bool) {
	if a.pool.UsesSpareCapacity(req.Class) {
		return
	}
	var rtt core.Micros
	now := a.opts.Now()
	if direct {
		rtt = guard.RTT(r.Context(), now, clients.RTT)
	}
	a.clients.Arrived(now, req.Client, req.Model, rtt)
}

// serveClientStats serves client statistics and usage totals to directors over HTTP
// until ctx is canceled.
func (a *Agent) serveClientStats(ctx context.Context) error {
	if a.opts.Countries != nil {
		country, err := a.opts.Countries()
		if err != nil {
			return fmt.Errorf("load country data for client statistics: %w", err)
		}
		a.clients.Locate(country)
	}
	const timeout = 10 * time.Second
	pages, mux := a.withUsagePages(clients.Handler(a.clients, a.opts.Now)), http.NewServeMux()
	mux.Handle("/", pages)
	mux.Handle("GET "+backends.Path, etag.Handler(pages))
	s := &http.Server{
		Handler: mux, ErrorLog: slog.NewLogLogger(a.log.Handler(), slog.LevelDebug),
		ReadTimeout: timeout, WriteTimeout: timeout, IdleTimeout: time.Minute, // longer than the interval of polls
	}
	defer context.AfterFunc(ctx, func() { _ = s.Close() })()
	if err := s.Serve(a.statsListener); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}
