package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/internal/status/metricseries"
	"github.com/rhumb-lb/rhumb/internal/transport/heads"
)

// errKilled is the cancellation cause after [Agent.Kill].
var errKilled = errors.New("the agent was killed")

// Run runs the agent until ctx is canceled or a component fails. On
// cancellation it shuts down gracefully: it announces that it is stopping,
// keeps serving for Linger while asking clients to disconnect, stops accepting
// requests, waits up to Grace for open streams, lets directors save its totals, and leaves the gossip cluster.
// It also fails if request records could not be written to the usage file.
func (a *Agent) Run(ctx context.Context) (err error) {
	defer func() { err = errors.Join(err, a.closeRecords()) }()
	defer a.closeListeners()
	defer a.proxy.CloseIdle()
	defer a.providers.CloseIdle()
	a.startFiles()
	// Components must outlive ctx, because they keep running during shutdown.
	parts, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	g, parts := errgroup.WithContext(parts)
	about := []any{"gateway", a.Addrs()}
	if !a.opts.Standalone {
		defer a.peerLinks.CloseIdle()
		about = append(about, "endpoint", a.opts.Endpoints[0].URL())
		g.Go(func() error { return a.gossip.Run(parts) })
		g.Go(func() error { return operator.ServeRevocations(parts, a.gossip, a.log) })
		g.Go(func() error { return a.share(parts) })
		g.Go(func() error { return a.followNames(parts) })
		g.Go(func() error { return a.followChanges(parts) })
		g.Go(func() error { return a.serveClientStats(parts) })
		g.Go(func() error { return a.sightPeers(parts) })
		g.Go(func() error { return a.watchLinks(parts) })
	}
	g.Go(func() error { return a.runner.Run(parts) })
	g.Go(func() error { return a.checkSuspicions(parts) })
	g.Go(func() error { return a.scrapeOnRequest(parts) })
	g.Go(func() error { return a.publish(parts) })
	g.Go(func() error { return a.watchdog.Run(parts, a.log) })
	g.Go(func() error { return a.guard.Run(parts) })
	g.Go(func() error { return a.tokens.Run(parts) })
	g.Go(func() error { return a.watchVariants(parts) })
	g.Go(func() error { return a.followInventory(parts) })
	g.Go(func() error { return a.discover(parts) })
	g.Go(func() error { return a.maintainTotals(parts) })
	g.Go(func() error { return a.records.prices().Run(parts) })
	g.Go(func() error { return a.watchBilling(parts) })
	g.Go(func() error { return a.records.outages.Run(parts) })
	g.Go(func() error { return metricseries.SweeperOf(a.opts.Registry).Run(parts, a.opts.Now) })
	for i, l := range a.listeners {
		g.Go(func() error {
			a.awaitChanges(parts)
			return a.serve(l, a.tls.On() && i < len(a.opts.Listen))
		})
	}
	if a.adminListener != nil {
		g.Go(func() error { return a.admin.Serve(parts, a.adminListener) })
	}
	g.Go(func() error {
		defer stop(nil)
		select {
		case <-ctx.Done():
			defer a.deliverFinalCount(parts)
			return a.shutDown(parts)
		case <-a.killed:
			stop(errKilled)
			return nil
		case <-parts.Done():
			return a.server.Close()
		}
	})
	a.log.Info("agent started", about...)
	err = g.Wait()
	if a.isKilled() {
		return nil
	}
	return err
}

// serve serves the gateway on a listener until the server ends.
func (a *Agent) serve(l net.Listener, hasTLS bool) error {
	var err error
	if hasTLS {
		secure := heads.ListenTLS(l, a.server.HTTP.TLSConfig, a.opts.Head.Time, a.log)
		var handshakes sync.WaitGroup
		handshakes.Go(secure.Run)
		err = a.server.Serve(secure)
		_ = secure.Close() // in case Serve returned without closing it
		handshakes.Wait()
	} else {
		err = a.server.Serve(l)
	}
	if !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("gateway on %s: %w", l.Addr(), err)
	}
	return nil
}

func (a *Agent) isKilled() bool {
	select {
	case <-a.killed:
		return true
	default:
		return false
	}
}

// shutDown performs the graceful shutdown described at [Agent.Run].
func (a *Agent) shutDown(ctx context.Context) error {
	a.stopped.Store(a.opts.Now().UnixNano())
	last := *a.shutdown.Load()
	if a.overlap.retired.Load() {
		last.linger = 0 // another process has the clients
	}
	a.log.Info("stopping", "requests", a.records.running.Load(), "linger", last.linger, "grace", last.grace)
	a.requestPublish()
	// Only the start of a response can ask a client to disconnect. The second half of the time is for running responses
	// to end, because a client that was never asked sends its next request while the server closes the connection.
	a.guard.LeaveAll(last.linger / 2)
	select {
	case <-time.After(last.linger):
	case <-a.killed:
		return nil
	case <-ctx.Done():
		return a.server.Close()
	}
	a.proxy.Dismiss()
	ctx, cancel := context.WithTimeout(ctx, last.grace)
	defer cancel()
	if err := a.server.Shutdown(ctx); err != nil && !a.isKilled() {
		a.log.Warn("shutdown grace period ended; closing remaining streams", "after", last.grace, "error", err)
		return a.server.Close()
	}
	return nil
}

// shutdownTimeouts holds the reloadable Options.Linger and Options.Grace.
type shutdownTimeouts struct{ linger, grace time.Duration }
