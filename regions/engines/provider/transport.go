package provider

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/formats/sse"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

const (
	// connectTimeout bounds a TCP connection, and again its TLS handshake.
	connectTimeout = 5 * time.Second
	// idleTimeout is below that of common load balancers, so that none closes a connection as it is reused.
	idleTimeout = 30 * time.Second
	// pingAfter detects a dead HTTP/2 connection, which would otherwise take every new request.
	pingAfter          = 20 * time.Second
	idleConns          = 256
	maxResponseHeaders = 64 << 10
	// maxErrorBody is how much of a response is searched for an error.
	maxErrorBody = 64 << 10
)

// relayedHeaders are the only response headers that reach the client. The others describe the operator's account.
var relayedHeaders = [...]string{"Content-Type", "Content-Length", "Content-Encoding"}

func newTransport(c *Config, dial link.DialFunc) *http.Transport {
	if dial == nil {
		dial = link.Dialer().DialContext
	}
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, connectTimeout)
			defer cancel()
			return dial(ctx, network, address)
		},
		TLSClientConfig:        &tls.Config{RootCAs: c.Roots, MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout:    connectTimeout,
		ForceAttemptHTTP2:      true,
		HTTP2:                  &http.HTTP2Config{SendPingTimeout: pingAfter},
		DisableCompression:     true,
		IdleConnTimeout:        idleTimeout,
		MaxIdleConnsPerHost:    idleConns,
		MaxResponseHeaderBytes: maxResponseHeaders,
	}
}

// RoundTrip sends a request's body to the provider, without the client's headers and query. It drops the body of an error,
// which may quote the credential.
func (c *Claim) RoundTrip(r *http.Request) (*http.Response, error) {
	out := r.WithContext(r.Context())
	out.URL, out.Host, out.Header = c.base.JoinPath(strings.TrimPrefix(r.URL.Path, "/v1")), "", c.requestHeader()
	out.URL.Path = "/" + strings.TrimPrefix(out.URL.Path, "/") // JoinPath leaves it relative if the base has no path
	c.failure.Store(nil)
	res, err := c.transport.RoundTrip(out)
	if err == nil {
		c.health.responded()
		err = c.findFailure(res)
	}
	if err != nil {
		c.set.metrics.requests.WithLabelValues(c.Name, "none").Inc()
		if r.Context().Err() == nil {
			c.noteFailure(err.Error())
		}
		return nil, err
	}
	c.set.metrics.requests.WithLabelValues(c.Name, strconv.Itoa(res.StatusCode)).Inc()
	if c.Failed() {
		_ = res.Body.Close()
		return &http.Response{StatusCode: res.StatusCode, Header: http.Header{}, Body: http.NoBody}, nil
	}
	header := http.Header{ResponseHeader: {c.Name}}
	for _, name := range relayedHeaders {
		if values := res.Header[name]; values != nil {
			header[name] = values
		}
	}
	return &http.Response{StatusCode: res.StatusCode, Header: header, Body: res.Body, ContentLength: res.ContentLength}, nil
}

// findFailure notes the error in a response, if any, and corrects its status. A stream is searched as it is read.
func (c *Claim) findFailure(res *http.Response) error {
	isStream := res.StatusCode == http.StatusOK && strings.HasPrefix(res.Header.Get("Content-Type"), "text/event-stream")
	if isStream {
		if cmp.Or(res.Header.Get("Content-Encoding"), "identity") == "identity" {
			res.Body = &eventFilter{ReadCloser: res.Body, claim: c, events: sse.NewSplitter(maxEvent), began: time.Now()}
			res.ContentLength = -1
			res.Header.Del("Content-Length")
		}
		return nil
	}
	if res.StatusCode >= http.StatusMultipleChoices { // a stalled body must not keep the request from the queue
		body := res.Body
		defer time.AfterFunc(connectTimeout, func() { _ = body.Close() }).Stop()
	}
	start, err := io.ReadAll(io.LimitReader(res.Body, maxErrorBody))
	if failed := c.failureIn(res.StatusCode, start); failed != nil {
		failed.retryAfter = retryAfter(res.Header.Get("Retry-After"), c.set.opts.Now())
		res.StatusCode = failed.Status
		c.failure.Store(failed)
		return nil
	}
	if err != nil {
		return cmp.Or(err, res.Body.Close())
	}
	res.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(start), res.Body), res.Body}
	return nil
}

func (p *provider) requestHeader() http.Header {
	h := http.Header{"Content-Type": {"application/json"}, "Accept-Encoding": {"identity"}, "User-Agent": {"rhumb"}}
	switch header := cmp.Or(p.Header, presets[p.Preset].Header); {
	case p.Credential == "":
	case header == "" || strings.EqualFold(header, "Authorization"):
		h.Set("Authorization", "Bearer "+p.Credential)
	default:
		h.Set(header, p.Credential)
	}
	return h
}
