package node

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/redirect"
	"github.com/rhumb-lb/rhumb/dnsserver/doh"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/livetls"
)

// front is the redirector's server, whose handler and certificate can be
// replaced.
type front struct {
	server  *http.Server
	tls     *livetls.Config
	handler atomic.Pointer[redirect.Handler]
	dns     func(query []byte, client netip.Addr) []byte // nil if none is answered over HTTPS
}

// newFront serves redirects over HTTP/1.1 and HTTP/2, which over plain TCP is spoken
// by who knows of it beforehand: heads of up to 32 KiB within 5 s. The redirect handler
// sets its own deadlines for bodies.
func newFront(h *redirect.Handler, c *tls.Config, log *slog.Logger) *front {
	f := &front{tls: livetls.New(c)}
	f.handler.Store(h)
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	f.server = &http.Server{
		Protocols:         protocols,
		Handler:           http.HandlerFunc(f.handle),
		TLSConfig:         f.tls.Server("h2", "http/1.1"),
		ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 10 * time.Second, WriteTimeout: 15 * time.Second,
		IdleTimeout: 60 * time.Second, MaxHeaderBytes: 32 << 10,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	return f
}

func (f *front) handle(w http.ResponseWriter, r *http.Request) {
	h := f.handler.Load()
	if f.dns == nil || r.URL.Path != doh.Path {
		h.ServeHTTP(w, r)
		return
	}
	doh.Serve(w, r, func(query []byte) []byte { return f.dns(query, h.Client(r)) })
}

// serve serves a listener until the server is closed.
func (f *front) serve(l net.Listener) error {
	var err error
	if f.tls.On() {
		err = f.server.ServeTLS(l, "", "")
	} else {
		err = f.server.Serve(l)
	}
	if !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("redirect on %s: %w", l.Addr(), err)
	}
	return nil
}

// Decide implements redirect.Decider from the same table as DNS, and counts what
// it decides as demand.
func (a *answerer) Decide(label string, model regions.ModelName, client netip.Addr) (director.Decision, error) {
	w := a.world.Load()
	if !w.synced {
		return director.Decision{}, redirect.ErrNotReady
	}
	if x, known := w.named(label); known && model == regions.Apex {
		model = x.model
	}
	host := w.ruling(w.table, label, model)
	d, ok := director.Decide(w.table.At(host), model, w.geo.Locate(client))
	switch {
	case !ok && !w.complete:
		return director.Decision{}, redirect.ErrNotReady
	case !ok:
		return director.Decision{}, redirect.ErrUnknownModel
	case d.Barred:
		return director.Decision{}, redirect.ErrBarred
	}
	a.decided.of(host, model, d.Client.Cell, 1)
	a.tell(w, host, &d)
	return d, nil
}

// ruling is the host whose rules hold by a table, for who asks a host of the zone, or with an
// empty label another one, for a model.
func (w *world) ruling(t *director.Table, label string, m regions.ModelName) string {
	host := t.Ruling(label, m)
	if x, known := w.named(label); known && host != label && x.model == m {
		return "" // as by DNS, which has no rules for it
	}
	return host
}

// named is what a host of the zone stands for, by its label, which is "@" of the zone itself.
func (w *world) named(label string) (target, bool) {
	if label == "" {
		return target{}, false
	}
	n, known := w.names[strings.TrimPrefix(label, apexLabel)]
	return n.target, known
}

// label finds the model that is served under a label.
func (a *answerer) label(label string) (regions.ModelName, bool) {
	m, ok := a.world.Load().labels[label]
	return m, ok
}
