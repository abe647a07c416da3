package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/clients"
	"github.com/rhumb-lb/rhumb/regions/gateway/guard"
)

// arrived counts a client's request by where it comes from, and how far that is where the
// client's own connection says so.
func (a *Agent) arrived(r *http.Request, req regions.Request, direct bool) {
	var rtt regions.Micros
	if direct {
		rtt = clients.RTT(guard.Socket(r.Context()))
	}
	a.clients.Arrived(a.opts.Now(), req.Client, req.Model, rtt)
}

// tell lets directors read who the clients are, until ctx ends.
func (a *Agent) tell(ctx context.Context) error {
	if a.opts.Countries != nil {
		country, err := a.opts.Countries()
		if err != nil {
			return fmt.Errorf("load country data for client statistics: %w", err)
		}
		a.clients.Locate(country)
	}
	const patience = 10 * time.Second
	s := &http.Server{Handler: clients.Handler(a.clients, a.opts.Now), ReadTimeout: patience, WriteTimeout: patience, IdleTimeout: patience, ErrorLog: slog.NewLogLogger(a.log.Handler(), slog.LevelDebug)}
	defer context.AfterFunc(ctx, func() { _ = s.Close() })()
	if err := s.Serve(a.asked); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}
