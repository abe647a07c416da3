package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/redirect"
	"github.com/rhumb-lb/rhumb/dnsserver/doh"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
)

// redirectServer is the redirector's HTTP server, with a replaceable handler and certificate.
type redirectServer struct {
	server  *http.Server
	tls     *admin.LiveTLS
	handler atomic.Pointer[redirect.Handler]
	dns     func(query []byte, client netip.Addr) []byte // nil if DNS over HTTPS is disabled
	guard   *guard.Guard
	yields  func() bool // reports whether clients should use another director; may be nil
	// fresh holds the connections that have not finished their first request.
	fresh sync.Map
}

// newRedirectServer serves HTTP/1.1 and HTTP/2, including prior-knowledge h2c. The redirect handler sets its own
// deadlines for bodies.
func newRedirectServer(h *redirect.Handler, c *tls.Config, prefersHTTP2 bool, log *slog.Logger) *redirectServer {
	f := &redirectServer{tls: admin.NewLiveTLS(c)}
	f.handler.Store(h)
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	f.server = &http.Server{
		Protocols:         protocols,
		Handler:           http.HandlerFunc(f.handle),
		TLSConfig:         f.tls.HTTPServer(func(string) bool { return !prefersHTTP2 }),
		ReadHeaderTimeout: guard.HeaderTimeout, ReadTimeout: guard.HeaderTimeout + 10*time.Second, WriteTimeout: time.Minute,
		IdleTimeout: guard.IdleTimeout, MaxHeaderBytes: 32 << 10,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		ConnState: func(c net.Conn, state http.ConnState) {
			if state == http.StateNew {
				f.fresh.Store(c, nil)
			} else if state != http.StateActive {
				f.fresh.Delete(c)
			}
		},
	}
	return f
}

// limit puts the server's connections under g. Its listeners must come from [guard.Guard.Listen].
func (f *redirectServer) limit(g *guard.Guard) {
	f.guard = g
	trackFresh := f.server.ConnState
	g.Attach(f.server)
	trackIdle := f.server.ConnState
	f.server.ConnState = func(c net.Conn, state http.ConnState) {
		trackFresh(c, state)
		trackIdle(c, state)
	}
}

func (f *redirectServer) handle(w http.ResponseWriter, r *http.Request) {
	if f.yields != nil && f.yields() {
		w.Header().Set("Connection", "close") // the client looks up route.<zone> again, and a peer answers
	}
	h := f.handler.Load()
	if f.dns == nil || r.URL.Path != doh.Path {
		h.ServeHTTP(w, r)
		return
	}
	doh.Serve(w, r, func(query []byte) []byte { return f.dns(query, h.Client(r)) })
}

// Intercept returns a handler that serves route.<zone> like the redirector, and passes requests for other hosts to next.
// It lets a gateway in the same process share its port. Without redirect listeners, it returns next.
func (n *Node) Intercept(next http.Handler) http.Handler {
	if len(n.opts.Redirect) == 0 {
		return next
	}
	own := routeLabel + "." + strings.TrimSuffix(n.answerer.zone, ".")
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, _ := strings.Cut(r.Host, ":")
		if strings.EqualFold(strings.TrimSuffix(host, "."), own) {
			n.http.handle(w, r)
		} else {
			next.ServeHTTP(w, r)
		}
	})
}

// serve serves a listener until it or the server is closed.
func (f *redirectServer) serve(l net.Listener) error {
	var err error
	if f.tls.On() {
		err = f.server.ServeTLS(l, "", "")
	} else {
		err = f.server.Serve(l)
	}
	if !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("redirect on %s: %w", l.Addr(), err)
	}
	return nil
}

// redirectDrainTimeout limits how long a stopping director serves connected clients. It covers a TLS handshake and a
// request from a distant client.
const redirectDrainTimeout = 2 * time.Second

// drain refuses new connections and serves the connected clients until ctx is done. A client whose connection is refused
// tries another director's address, but one whose connection breaks reports an error.
func (f *redirectServer) drain(ctx context.Context, listeners []net.Listener) {
	for _, l := range listeners {
		_ = l.Close()
	}
	// Shutdown drops a request that arrives after it was called, so wait for the first requests before calling it.
	for f.hasFreshConns() && ctx.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	_ = f.server.Shutdown(ctx) // Close ends whatever is left
	_ = f.server.Close()
}

func (f *redirectServer) hasFreshConns() bool {
	for range f.fresh.Range {
		return true
	}
	return false
}

// Decide implements redirect.Decider using the same table as DNS, and counts the decision as demand.
func (a *answerer) Decide(label string, model core.ModelName, client netip.Addr) (director.Decision, error) {
	w := a.state.Load()
	if !w.routes() {
		return director.Decision{}, redirect.ErrNotReady
	}
	if x, known := w.lookupHost(label); known && model == core.Apex {
		model = cmp.Or(w.labels.byLabel[label], x.model)
	}
	asked, model := model, w.view.Plan(model)
	host := w.rulesHost(w.table, label, model)
	d, ok := director.Decide(w.table.At(host), model, w.geo.Locate(client))
	switch {
	case !ok && !w.complete:
		return director.Decision{}, redirect.ErrNotReady
	case !ok && isBound(w.table.At(host).Services[model]):
		return director.Decision{}, redirect.ErrResidency
	case !ok, w.isRemoved(asked):
		return director.Decision{}, redirect.ErrUnknownModel
	}
	a.decided.count(host, model, d.Client.Cell, 1)
	a.recordDecision(w, host, &d)
	d.Model = asked
	d.HasBoundNames = w.hasBoundNames()
	return d, nil
}

// IsOutOfReach reports whether no region that a host name and a request allow has a model, or expects it back.
func (a *answerer) IsOutOfReach(label string, model core.ModelName, asked core.Residency) bool {
	w := a.state.Load()
	planned := w.view.Plan(model)
	if s := w.table.At(w.rulesHost(w.table, label, planned)).Services[planned]; s != nil {
		asked = asked.And(s.Residency)
	}
	geographies := func(id core.RegionID) []string {
		if r := w.inputs.Snapshot.Region(id); r != nil {
			return r.Geographies
		}
		return nil
	}
	return w.complete && w.directory.IsOutOfReach(w.directory.Canonical(model), nil, asked, geographies)
}

// isBound reports whether s exists and is restricted to some regions.
func isBound(s *director.Service) bool { return s != nil && s.Residency != "" }

// rulesHost returns the host whose rules apply to a request for m at label. label is empty for hosts outside the
// zone.
func (w *routingState) rulesHost(t *director.Table, label string, m core.ModelName) string {
	host := t.Ruling(label, m)
	if x, known := w.lookupHost(label); known && host != label && x.model == m {
		return "" // the label names m but has no rules; DNS applies none to it, so neither do redirects
	}
	return host
}

// lookupHost returns the target of a label; "@" is the apex.
func (w *routingState) lookupHost(label string) (target, bool) {
	if label == "" {
		return target{}, false
	}
	n, known := w.lookup(strings.TrimPrefix(label, apexLabel))
	return n.target, known
}

// label finds the model that is served under a label.
func (a *answerer) label(label string) (core.ModelName, bool) {
	m, ok := a.state.Load().labels.byLabel[label]
	return m, ok
}

// cnameOf returns the label of the configured name that lists host among its CNAMEs.
func (a *answerer) cnameOf(host string) (label string, ok bool) {
	for _, h := range a.state.Load().settings.hosts {
		if slices.Contains(h.CNAMEs, host) {
			return h.Label, true
		}
	}
	return "", false
}
