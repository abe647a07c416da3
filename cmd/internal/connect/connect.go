// Package connect implements rhumb connect, a proxy that runs beside an application and moves its requests to
// another region when one is lost.
//
// Requests are described by package gateway, and retried and resumed by package proxy, as in an agent. This package
// supplies the destinations:
//
//   - routes.go: the ranked regions, from the directors.
//   - terms.go: a key's regions and a model's settings, from a region.
//   - region.go, dial.go: connecting to a region, and finding it down.
//   - tunnel.go: connecting through HTTPS_PROXY or HTTP_PROXY.
//   - trip.go: choosing a region for one request.
package connect

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpproxy"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/placement"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

// Options configures a [Proxy]. URL is required.
type Options struct {
	// URL is the redirector's; see [ParseURL].
	URL *url.URL
	// RegionTimeout is the time within which a silent region is given up. The default is [place.RegionTimeout].
	RegionTimeout time.Duration
	// TLS verifies directors and regions. Nil uses the system's roots.
	TLS *tls.Config
	// Dial and Resolve default to the system's.
	Dial    link.DialFunc
	Resolve Resolver
	// Egress returns the HTTP proxy for a destination, or nil. The default reads HTTPS_PROXY, HTTP_PROXY and NO_PROXY.
	Egress func(*url.URL) (*url.URL, error)
	Logger *slog.Logger
}

// ParseURL parses the URL of a redirector. It accepts the base URL of an SDK, which may end in /v1.
func ParseURL(text string) (*url.URL, error) {
	const want = "want the redirector's URL, such as https://route.inference.example.com"
	u, err := url.Parse(text)
	switch {
	case err != nil, u.Scheme != "http" && u.Scheme != "https", u.Hostname() == "":
		return nil, errors.New(want) // the text may hold a secret
	case u.User != nil, u.RawQuery != "":
		return nil, errors.New(want + ", without a query or a password; applications send their own API keys")
	case u.Path != "" && u.Path != "/" && u.Path != "/v1" && u.Path != "/v1/":
		return nil, errors.New(want + ", without a path")
	}
	return &url.URL{Scheme: u.Scheme, Host: u.Host}, nil
}

// Proxy is the handler for an application's requests.
type Proxy struct {
	http.Handler
	opts      Options
	proxy     *proxy.Proxy
	directors *http.Client
	routes    *cache[core.ModelName, *route]
	terms     *cache[termsKey, terms]
	known     regionSet

	directorsGone atomic.Bool

	ctx     context.Context //nolint:containedctx // ends the background work
	stop    context.CancelFunc
	workers sync.WaitGroup
}

// limits returns the proxy's limits. Regions apply their own timeouts and body limit, which may exceed the defaults.
func limits() proxy.Limits {
	l := proxy.DefaultLimits()
	l.FirstByte, l.Token, l.Idle = 24*time.Hour, 24*time.Hour, 24*time.Hour
	l.ClientStall = 10 * time.Minute
	l.Body = 1 << 30
	l.Replays = 2
	return l
}

// New returns a Proxy. Call [Proxy.Close] when done.
func New(o Options) *Proxy {
	o.RegionTimeout = cmp.Or(o.RegionTimeout, place.RegionTimeout)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Dial == nil {
		o.Dial = link.Dialer().DialContext
	}
	if o.Resolve == nil {
		o.Resolve = net.DefaultResolver.LookupNetIP
	}
	if o.Egress == nil {
		o.Egress = httpproxy.FromEnvironment().ProxyFunc()
	}
	p := &Proxy{opts: o}
	p.ctx, p.stop = context.WithCancel(context.Background())
	p.routes = newCache[core.ModelName, *route](p.spawn)
	p.terms = newCache[termsKey, terms](p.spawn)
	p.directors = p.newClient(p.dialDirector)
	to := proxy.Options{
		Local: placement.New(placement.DefaultOptions("")), Limits: limits(), RegionTimeout: o.RegionTimeout,
		Dial: p.dialRegion, SpillTLS: o.TLS, Logger: o.Logger,
	}
	to.Limits.Dial = o.RegionTimeout * 5 / 6
	p.proxy = proxy.New(to)
	p.Handler = gateway.NewRelay(p)
	return p
}

// newClient returns a client for the proxy's own small requests.
func (p *Proxy) newClient(dial link.DialFunc) *http.Client {
	return &http.Client{
		Transport: &http.Transport{
			DialContext: dial, TLSClientConfig: p.opts.TLS.Clone(), TLSHandshakeTimeout: p.opts.RegionTimeout,
			IdleConnTimeout: 30 * time.Second, MaxResponseHeaderBytes: maxResponseHead,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// spawn runs work in the background until it returns or the proxy is closed.
func (p *Proxy) spawn(work func(context.Context)) { p.workers.Go(func() { work(p.ctx) }) }

// Dismiss ends idle gRPC streams. Call it at shutdown, before waiting for requests to finish.
func (p *Proxy) Dismiss() { p.proxy.Dismiss() }

// Close ends the background work and closes idle connections. No request may be running.
func (p *Proxy) Close() {
	p.stop()
	p.workers.Wait()
	p.proxy.CloseIdle()
	p.directors.CloseIdleConnections()
	for _, r := range p.known.all() {
		r.checks.CloseIdleConnections()
	}
}

// BodyLimits tells the gateway how to receive a request's body.
func (p *Proxy) BodyLimits() client.Limits { return p.proxy.BodyLimits() }

// Forward implements [gateway.Forwarder].
func (p *Proxy) Forward(w http.ResponseWriter, r *http.Request, req *core.Query) {
	t := &trip{proxy: p, model: req.Model, credential: credentialOf(r), hasBody: r.ContentLength != 0}
	var listed bool
	if t.route, listed, t.routeErr = p.routeFor(r.Context(), req.Model, place.RouteWait); t.routeErr == nil {
		req.Residency = req.Residency.And(t.route.residency).And(t.route.boundModels[req.Model])
		t.bound = req.Residency // regions apply the key's restriction themselves
		t.terms, t.routeErr = t.currentTerms(r.Context())
	}
	if refusal, ok := errors.AsType[keyError](t.routeErr); ok {
		refusal.write(w, r, req.Frontend)
		return
	}
	if req.Frontend == core.GRPC && req.Streams && t.needsTerms() {
		opened := *t
		r.Body = &boundStream{r.Body, func() error { return opened.checkUnchanged(r.Context()) }}
	}
	if req.Frontend == core.GRPC && req.Streams && t.terms.route.Profile.Name == "" {
		req.Replayable = false // only a profile shows that the stream is stateless
	}
	if !listed {
		req.Model = "" // the proxy keeps a budget per model, and the client may have made this one up
	}
	p.proxy.Relay(w, r, req, t)
}
