// Package triton is a stateless client for a Triton server's KServe v2 HTTP API
// and metrics. It checks readiness, lists the repository, fingerprints models,
// sends canary requests and parses queue, cache and GPU metrics.
//
// Every call opens a new connection. A draining Triton keeps reporting ready on
// existing connections while closing new ones without a response, so a reused
// connection would hide the drain.
package triton

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Options configure a [Client].
type Options struct {
	// Dial opens a connection to a pod; nil dials TCP. It must return when ctx
	// is done.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Timeout bounds each call, in addition to the caller's context. Zero means
	// no timeout.
	Timeout time.Duration
	// Header holds headers to send with every request, such as the key for a
	// Triton that runs with --http-restricted-api.
	Header http.Header
	// Prepare may change the Host and Header of each request, and set URL.Path to a prefix for its path. It may be nil.
	Prepare func(*http.Request)
	// MaxBody is the maximum response body size in bytes.
	MaxBody int64
}

// DefaultOptions allows 5 s per call, ample for a health check and acceptable
// for interactive use, and 32 MiB per response, which is 4 KiB for each name that a region may have.
func DefaultOptions() Options {
	return Options{Timeout: 5 * time.Second, MaxBody: maxPage}
}

// Client queries Triton servers over HTTP/1.1. It is safe for concurrent use.
type Client struct {
	options Options
}

// New returns a client. Unset Dial and MaxBody get their defaults.
func New(o Options) *Client {
	if o.Dial == nil {
		o.Dial = new(net.Dialer).DialContext
	}
	if o.MaxBody <= 0 {
		o.MaxBody = DefaultOptions().MaxBody
	}
	o.Header = o.Header.Clone()
	return &Client{options: o}
}

// ModelReady checks whether any version of a model is ready, and returns the
// result and duration. Every result except [core.SawReady] comes with an
// error:
//
//   - [core.SawNotReady]: any status other than 200. Triton returns 400 for
//     a version that is not ready, 404 for an unknown, unloaded or loading
//     model, and 503 while starting or exiting.
//   - [core.SawRefused]: the connection could not be established.
//   - [core.SawClosed]: it was closed or reset before the first response
//     byte.
//   - [core.SawTimeout]: no response within ctx's deadline or
//     [Options.Timeout].
//   - zero: inconclusive, because ctx was canceled or this machine ran out of
//     file descriptors, ports or memory.
func (c *Client) ModelReady(ctx context.Context, at netip.AddrPort, model core.ModelName) (core.ObservationKind, time.Duration, error) {
	observed, took, err := c.ready(ctx, at, "/v2/models/"+url.PathEscape(string(model))+"/ready")
	if err != nil {
		return observed, took, fmt.Errorf("check readiness of pod %s, model %q: %w", core.PlainAddr(at), string(model), err)
	}
	return observed, took, nil
}

// ServerReady checks server-wide readiness, with the results of
// [Client.ModelReady]. It is a poor check for a model: it fails while any model
// is loading, and passes when all are unloaded.
func (c *Client) ServerReady(ctx context.Context, at netip.AddrPort) (core.ObservationKind, time.Duration, error) {
	observed, took, err := c.ready(ctx, at, "/v2/health/ready")
	if err != nil {
		return observed, took, fmt.Errorf("check readiness of pod %s: %w", core.PlainAddr(at), err)
	}
	return observed, took, nil
}

// Fetch sends a GET request, or a POST request if body is not empty, and
// returns the body of a 200 response. Results are classified as in
// [Client.ModelReady].
func (c *Client) Fetch(ctx context.Context, at netip.AddrPort, path, body string) ([]byte, core.ObservationKind, error) {
	var got bytes.Buffer
	observed, err := c.FetchInto(ctx, at, path, body, &got)
	if err != nil {
		return nil, observed, err
	}
	return got.Bytes(), observed, nil
}

// FetchInto is like [Client.Fetch], but replaces the content of a buffer with the response's body.
func (c *Client) FetchInto(ctx context.Context, at netip.AddrPort, path, body string, into *bytes.Buffer) (core.ObservationKind, error) {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	_, err := c.fetch(ctx, at, call{method: method, path: path, body: body, into: into})
	if err == nil {
		return core.SawReady, nil
	}
	observed := core.SawNotReady
	if f, ok := errors.AsType[*failure](err); ok {
		observed = f.observed
	}
	return observed, fmt.Errorf("%s %s%s: %w", method, core.PlainAddr(at), c.prepared(at, method).URL.Path+path, err)
}

// Post sends a body of the given type, and returns the body of a 200 response.
func (c *Client) Post(ctx context.Context, at netip.AddrPort, path, contentType, body string) ([]byte, error) {
	got, err := c.fetch(ctx, at, call{method: http.MethodPost, path: path, contentType: contentType, body: body})
	if err != nil {
		return nil, fmt.Errorf("POST %s%s: %w", core.PlainAddr(at), c.prepared(at, http.MethodPost).URL.Path+path, err)
	}
	return got, nil
}

// fetch sends a request and returns the body of a 200 response.
func (c *Client) fetch(ctx context.Context, at netip.AddrPort, req call) ([]byte, error) {
	got, err := c.exchange(ctx, at, req)
	switch {
	case err != nil:
		return nil, err
	case got.status != http.StatusOK:
		return nil, got.statusError()
	case got.truncated:
		return nil, fmt.Errorf("the response is longer than %d bytes", c.options.MaxBody)
	default:
		return got.body, nil
	}
}

// ready sends one GET request and classifies the result.
func (c *Client) ready(ctx context.Context, at netip.AddrPort, path string) (core.ObservationKind, time.Duration, error) {
	began := time.Now()
	got, err := c.exchange(ctx, at, call{method: http.MethodGet, path: path, statusOnly: true})
	took := time.Since(began)
	switch {
	case err != nil:
		return classifyError(err), took, err
	case got.status == http.StatusOK:
		return core.SawReady, took, nil
	default:
		return core.SawNotReady, took, got.statusError()
	}
}
