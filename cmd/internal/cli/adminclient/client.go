// Package adminclient is a client for the admin API of agents and directors.
package adminclient

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

const (
	// timeout is the time limit for one call. Daemons respond from memory, so a healthy one needs far less.
	timeout = 15 * time.Second
	// maxResponse is the size limit of a response body, in bytes. It leaves room for 20 regions that each list
	// 8,192 names, which take 50 MB.
	maxResponse = 256 << 20
)

// Options configures a Client.
type Options struct {
	// Address is IP:port, or an https:// URL for a remote daemon.
	Address string
	// TokenFile optionally contains the daemon's token (admin.token_file).
	TokenFile string
	// Token is the token to use if TokenFile is empty.
	Token string
	// CAFile contains the CA of the daemon's certificate. Empty uses the system roots.
	CAFile string
	// Timeout, unless it is zero, replaces the time limit for one call.
	Timeout time.Duration
}

// Client calls the admin API of one daemon.
type Client struct {
	base, token string
	http        *http.Client
}

// New returns a client. It does not connect yet.
func New(o Options) (*Client, error) {
	c := &Client{base: strings.TrimSuffix(o.Address, "/"), token: strings.TrimSpace(o.Token), http: &http.Client{Timeout: cmp.Or(o.Timeout, timeout)}}
	if !strings.Contains(c.base, "://") {
		c.base = "http://" + c.base
	}
	if o.TokenFile != "" {
		token, err := userfile.ReadLine(o.TokenFile)
		if err != nil {
			return nil, fmt.Errorf("read admin token: %w", err)
		}
		c.token = token
	}
	if c.token != "" && !isConfidential(c.base) {
		return nil, fmt.Errorf("refusing to send the admin token to %s in plain text; use https://", c.base)
	}
	if o.CAFile != "" {
		b, err := userfile.ReadPEM(o.CAFile)
		pool := x509.NewCertPool()
		if err == nil && !pool.AppendCertsFromPEM(b) {
			err = fmt.Errorf("%s contains no certificate", o.CAFile)
		}
		if err != nil {
			return nil, fmt.Errorf("read CA file: %w", err)
		}
		c.http.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}}
	}
	return c, nil
}

// Over returns a client for HTTPS at HOST:PORT, whose transport authenticates both sides.
func Over(transport http.RoundTripper, address string) *Client {
	return &Client{base: "https://" + address, http: &http.Client{Transport: transport, Timeout: timeout}}
}

// isConfidential reports whether a URL uses TLS or a loopback address.
func isConfidential(base string) bool {
	u, err := url.Parse(base)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(u.Hostname())
	return u.Scheme == "https" || err == nil && ip.IsLoopback()
}

// StatusError is a response with a status other than 200.
type StatusError struct {
	Status  int // HTTP status code
	Message string
}

// Error returns the daemon's error message.
func (r *StatusError) Error() string { return r.Message }

// IsRetryable reports whether the failed call may succeed later.
func IsRetryable(err error) bool {
	r, ok := errors.AsType[*StatusError](err)
	return ok && r.Status == http.StatusConflict
}

// Regions returns the regions known to a director.
func (c *Client) Regions(ctx context.Context) (all []adminapi.Region, err error) {
	err = c.Get(ctx, "/api/v1/regions", &all)
	return all, err
}

// Plan returns a director's current plan.
func (c *Client) Plan(ctx context.Context) (plan adminapi.Plan, err error) {
	err = c.Get(ctx, "/api/v1/plan", &plan)
	return plan, err
}

// Get fetches path and decodes the JSON response into out.
func (c *Client) Get(ctx context.Context, path string, out any) error {
	return c.call(ctx, http.MethodGet, path, nil, out)
}

// Post sends in as JSON and decodes the response into out.
func (c *Client) Post(ctx context.Context, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	return c.call(ctx, http.MethodPost, path, body, out)
}

// describeStatus returns a message for an error response that carries no JSON error.
func (c *Client) describeStatus(path string, status int, text []byte) string {
	switch {
	case status == http.StatusUnauthorized && c.token != "":
		return c.base + " rejected the admin token; check --token-file, RHUMB_TOKEN_FILE and RHUMB_TOKEN"
	case status == http.StatusUnauthorized:
		return c.base + " requires an admin token; run this command as the daemon's user, or pass --token-file"
	case status == http.StatusNotFound:
		return fmt.Sprintf("%s does not serve %s; is it a director's admin API?", c.base, path)
	case status == http.StatusBadRequest && bytes.Contains(text, []byte("HTTPS server")): // matches the message of net/http
		return fmt.Sprintf("%s requires TLS; use --admin https://%s", c.base, strings.TrimPrefix(c.base, "http://"))
	default:
		return fmt.Sprintf("%s returned %d %s: %s", c.base, status, http.StatusText(status), bytes.TrimSpace(text))
	}
}

func (c *Client) call(ctx context.Context, method, path string, body []byte, out any) error {
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	resp, err := c.http.Do(req)
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return fmt.Errorf("%w; pass the CA certificate with --ca-file", err)
	case err != nil:
		return fmt.Errorf("cannot reach the admin API: %w", err)
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse))
	if err != nil {
		return fmt.Errorf("read admin API response: %w", err)
	}
	if resp.StatusCode != http.StatusOK {
		var reply struct {
			Error string `json:"error"`
		}
		if json.Unmarshal(text, &reply) != nil || reply.Error == "" {
			reply.Error = c.describeStatus(path, resp.StatusCode, text)
		}
		return &StatusError{resp.StatusCode, reply.Error}
	}
	if err := json.Unmarshal(text, out); err != nil {
		return fmt.Errorf("unexpected response from %s; is it a Rhumb admin API? %w", c.base, err)
	}
	return nil
}
