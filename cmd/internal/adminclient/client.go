// Package adminclient asks the admin API of a daemon.
package adminclient

import (
	"bytes"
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
	"os"
	"strings"
	"time"
)

const (
	// timeout bounds one call: the daemon answers from memory.
	timeout = 15 * time.Second
	// maxAnswer bounds what is read of an answer in bytes: a plan of 100 regions is 1 MB.
	maxAnswer = 16 << 20
)

// Options say which daemon is asked, and how.
type Options struct {
	// Address is IP:port, or an URL that begins with https:// for another machine.
	Address string
	// TokenFile holds the daemon's token (admin.token_file); empty is none.
	TokenFile string
	// CAFile holds who signed its certificate; empty is the system's.
	CAFile string
}

// Client asks one daemon.
type Client struct {
	base, token string
	http        *http.Client
}

// New makes a client. It asks nothing yet.
func New(o Options) (*Client, error) {
	c := &Client{base: strings.TrimSuffix(o.Address, "/"), http: &http.Client{Timeout: timeout}}
	if !strings.Contains(c.base, "://") {
		c.base = "http://" + c.base
	}
	if o.TokenFile != "" {
		b, err := os.ReadFile(o.TokenFile)
		if err != nil {
			return nil, fmt.Errorf("read admin token: %w", err)
		}
		c.token = strings.TrimSpace(string(b))
	}
	if c.token != "" && !private(c.base) {
		return nil, fmt.Errorf("refusing to send the admin token to %s in plain text; use https://", c.base)
	}
	if o.CAFile != "" {
		b, err := os.ReadFile(o.CAFile)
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

// private reports whether what is sent to an URL can be read only there.
func private(base string) bool {
	u, err := url.Parse(base)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(u.Hostname())
	return u.Scheme == "https" || err == nil && ip.IsLoopback()
}

// Refused is the daemon's answer to a call that it did not do.
type Refused struct {
	Status int // of HTTP
	Why    string
}

// Error is the daemon's own words.
func (r *Refused) Error() string { return r.Why }

// Passing reports whether the same call may succeed later.
func Passing(err error) bool {
	r, ok := errors.AsType[*Refused](err)
	return ok && r.Status == http.StatusConflict
}

// Get asks for a value.
func (c *Client) Get(ctx context.Context, path string, out any) error {
	return c.call(ctx, http.MethodGet, path, nil, out)
}

// Post has the daemon do something; in is what, out the answer.
func (c *Client) Post(ctx context.Context, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	return c.call(ctx, http.MethodPost, path, body, out)
}

// remark says what an answer means that is not in the daemon's own words.
func (c *Client) remark(path string, status int, text []byte) string {
	switch {
	case status == http.StatusUnauthorized:
		return c.base + " requires an admin token; pass it with --token-file"
	case status == http.StatusNotFound:
		return fmt.Sprintf("%s does not serve %s; is it a director's admin API?", c.base, path)
	case status == http.StatusBadRequest && bytes.Contains(text, []byte("HTTPS server")): // net/http's words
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
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return fmt.Errorf("read admin API response: %w", err)
	}
	if resp.StatusCode != http.StatusOK {
		var said struct {
			Error string `json:"error"`
		}
		if json.Unmarshal(text, &said) != nil || said.Error == "" {
			said.Error = c.remark(path, resp.StatusCode, text)
		}
		return &Refused{resp.StatusCode, said.Error}
	}
	if err := json.Unmarshal(text, out); err != nil {
		return fmt.Errorf("unexpected response from %s; is it a Rhumb admin API? %w", c.base, err)
	}
	return nil
}
