package triton

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

// Requests are written directly to a connection instead of through
// http.Transport. The way a new connection fails is the probe's result, and the
// transport obscures it: a close before and a close after the write yield
// different unexported errors.

// headerLimit is the allowance for response headers, in bytes. Triton sends
// about 200 bytes.
const headerLimit = 64 << 10

// messageLimit is how much of an error's text is kept, in bytes.
const messageLimit = 512

type response struct {
	status    int
	body      []byte
	truncated bool // the body was longer than the limit
}

// statusError converts a non-200 response to a [*StatusError].
func (a response) statusError() error {
	var decoded struct {
		Error string `json:"error"`
	}
	_ = json.Unmarshal(a.body, &decoded) // any other body is the message itself
	message := cmp.Or(decoded.Error, strings.ToValidUTF8(string(a.body), "?"))
	if a.status == http.StatusUnauthorized {
		message = "" // some servers quote the key that they rejected
	}
	message = strings.TrimSpace(message[:min(len(message), messageLimit)])
	return &StatusError{Status: a.status, Message: message}
}

// StatusError is the error for a response with a status other than 200.
type StatusError struct {
	Status  int    // HTTP status code
	Message string // the server's message, truncated to 512 bytes; often empty
}

// Error returns the status, the server's message and any known remedy.
func (e *StatusError) Error() string {
	text := fmt.Sprintf("server returned %d %s", e.Status, http.StatusText(e.Status))
	if e.Message != "" {
		text += fmt.Sprintf(": %q", e.Message)
	}
	if e.Status == http.StatusUnauthorized || e.Status == http.StatusForbidden {
		text += " (the credential is missing or wrong: put a user and password in the backend's URL, or the server's key in agent.upstream.credential_file, or --backend-key-file of rhumb serve; for Triton's --http-restricted-api, also set agent.upstream.header)"
	}
	return text
}

// failure is a transport error with its health classification.
type failure struct {
	observed core.ObservationKind
	err      error
}

func (f *failure) Error() string { return f.err.Error() }
func (f *failure) Unwrap() error { return f.err }

// classifyError returns the health observation for an error from exchange.
func classifyError(err error) core.ObservationKind {
	if f, ok := errors.AsType[*failure](err); ok {
		return f.observed
	}
	return 0
}

// call describes one HTTP request.
type call struct {
	contentType  string // of the body, if it is not JSON
	method, path string
	body         string        // POST only
	into         *bytes.Buffer // receives the response's body; may be nil
	statusOnly   bool          // skip the body of a 200 response
}

var readers = sync.Pool{New: func() any { return bufio.NewReader(nil) }}

// exchange sends one request on a new connection and reads the response.
func (c *Client) exchange(ctx context.Context, at netip.AddrPort, req call) (response, error) {
	if c.options.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.options.Timeout)
		defer cancel()
	}
	conn, err := c.options.Dial(ctx, "tcp", at.String())
	if err != nil {
		return response{}, dialFailure(ctx, err)
	}
	defer func() { _ = conn.Close() }()
	// A deadline in the past interrupts blocked I/O as soon as ctx is done.
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()

	if _, err := conn.Write(c.request(at, req)); err != nil {
		return response{}, noResponseFailure(ctx, fmt.Errorf("send the request: %w", err))
	}
	allowed := headerLimit + c.options.MaxBody
	limited := &io.LimitedReader{R: conn, N: allowed}
	reader := readers.Get().(*bufio.Reader)
	defer readers.Put(reader)
	reader.Reset(limited)
	defer reader.Reset(nil)
	resp, err := http.ReadResponse(reader, &http.Request{Method: req.method})
	if err != nil && limited.N == allowed {
		return response{}, noResponseFailure(ctx, fmt.Errorf("read response: %w", err))
	}
	if err != nil {
		return response{}, badResponseFailure(ctx, fmt.Errorf("read response after %d bytes: %w", allowed-limited.N, err))
	}
	defer func() { _ = resp.Body.Close() }()
	got := response{status: resp.StatusCode}
	if req.statusOnly && got.status == http.StatusOK {
		return got, nil
	}
	limit := c.options.MaxBody
	into := cmp.Or(req.into, new(bytes.Buffer))
	into.Reset()
	into.Grow(int(min(max(0, resp.ContentLength), limit)) + bytes.MinRead)
	_, err = into.ReadFrom(io.LimitReader(resp.Body, limit+1))
	got.body = into.Bytes()
	if int64(len(got.body)) > limit {
		got.body, got.truncated = got.body[:limit], true
	}
	if err != nil && got.status == http.StatusOK {
		return response{}, badResponseFailure(ctx, fmt.Errorf("read response body after %d bytes: %w", len(got.body), err))
	}
	return got, nil // for an error status, an incomplete body is acceptable
}

// request serializes an HTTP/1.1 request with Connection: close.
func (c *Client) request(at netip.AddrPort, req call) []byte {
	r := c.prepared(at, req.method)
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s %s HTTP/1.1\r\nHost: %s\r\nUser-Agent: rhumb\r\nConnection: close\r\n", req.method, r.URL.Path+req.path, r.Host)
	if req.method == http.MethodPost {
		fmt.Fprintf(&b, "Content-Type: %s\r\nContent-Length: %d\r\n", cmp.Or(req.contentType, "application/json"), len(req.body))
	}
	_ = r.Header.Write(&b) // a bytes.Buffer does not fail
	b.WriteString("\r\n")
	b.WriteString(req.body)
	return b.Bytes()
}

// prepared returns a request with the host, the headers and the path prefix for a pod.
func (c *Client) prepared(at netip.AddrPort, method string) *http.Request {
	r := &http.Request{Method: method, URL: &url.URL{Host: at.String()}, Host: core.HostHeader(at), Header: http.Header{}}
	maps.Copy(r.Header, c.options.Header)
	if c.options.Prepare != nil {
		c.options.Prepare(r)
	}
	return r
}

// dialFailure classifies a failure to connect.
func dialFailure(ctx context.Context, err error) error {
	observed := classifyIOError(ctx, err, core.SawRefused)
	if link.Scarce(err) { // or an agent without file descriptors would empty every pool
		observed = 0
	}
	return &failure{observed, fmt.Errorf("connect: %w", err)}
}

// noResponseFailure classifies a connection that ended before the first
// response byte. A reset counts as a close: Linux sends one if the server
// closes with the request unread, so a draining server produces either,
// depending on timing.
func noResponseFailure(ctx context.Context, err error) error {
	return &failure{classifyIOError(ctx, err, core.SawClosed), err}
}

// badResponseFailure classifies a truncated or non-HTTP response. The server is
// reachable but has not confirmed readiness.
func badResponseFailure(ctx context.Context, err error) error {
	return &failure{classifyIOError(ctx, err, core.SawNotReady), err}
}

func classifyIOError(ctx context.Context, err error, otherwise core.ObservationKind) core.ObservationKind {
	switch {
	case errors.Is(ctx.Err(), context.Canceled): // unlike a deadline, this implies nothing about the pod
		return 0
	case ctx.Err() != nil, link.TimedOut(err):
		return core.SawTimeout
	default:
		return otherwise
	}
}
