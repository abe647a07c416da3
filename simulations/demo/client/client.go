// Package client is a test client for the demo cluster. It resolves names, follows
// redirects, streams completions and times failovers.
package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// Home is a simulated client location.
type Home struct {
	Name    string
	Addr    netip.Addr
	Nearest core.RegionID
}

// Homes lists client locations on three continents.
var Homes = []Home{
	{"London", netip.MustParseAddr("81.2.69.1"), "eu-west"},
	{"Tokyo", netip.MustParseAddr("133.242.0.1"), "ap-northeast"},
	{"California", netip.MustParseAddr("8.8.8.8"), "us-east"},
}

// Client sends requests to a demo cluster. It reuses connections and follows redirects.
type Client struct {
	layout layout.Layout
	http   *http.Client
}

// maxIdle is how long a connection may stay idle. net/http sometimes dials one that it does not need at once, and the
// redirector closes a connection that has sent nothing for 5 s. A request that is sent just then would be reset.
const maxIdle = 3 * time.Second

// New returns a client for the cluster at l.
func New(l layout.Layout) *Client {
	return &Client{l, &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 200, IdleConnTimeout: maxIdle}}}
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// queryTimeout bounds a DNS query. A director that has no routing state yet does not
// respond.
const queryTimeout = 2 * time.Second

// Ask resolves name at a director, passing the client's location in EDNS Client Subnet,
// and returns the region. The answer must contain exactly one gateway address.
func (c *Client) Ask(ctx context.Context, director int, tcp bool, name string, from Home) (core.RegionID, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	reply, err := dnstest.Ask(ctx, dnstest.Query{Server: c.layout.DNS(director), TCP: tcp, Name: name, Subnet: core.Unit(from.Addr)})
	if err != nil {
		return "", err
	}
	if reply.Rcode != "NOERROR" || len(reply.Addrs) != 1 {
		return "", fmt.Errorf("query %s for %s from %s: got %s with addresses %v, want one address", layout.DirectorName(director), name, from.Name, reply.Rcode, reply.Addrs)
	}
	id, err := c.layout.RegionAt(reply.Addrs[0])
	if err != nil {
		return "", fmt.Errorf("query %s for %s from %s: %w", layout.DirectorName(director), name, from.Name, err)
	}
	return id, nil
}

// Refer sends a request to a director's redirector and returns the response without
// following it.
func (c *Client) Refer(ctx context.Context, director int, from Home) (status int, head http.Header, err error) {
	req, err := Question{Model: "llama", Tokens: 1, From: from}.request(ctx, c.layout.RedirectURL(director))
	if err != nil {
		return 0, nil, err
	}
	resp, err := c.http.Transport.RoundTrip(req)
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	_, _ = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode, resp.Header, nil
}

// Redirected returns the region to which a director redirects the client. Any response
// other than a 307 to a gateway is an error.
func (c *Client) Redirected(ctx context.Context, director int, from Home) (core.RegionID, error) {
	status, head, err := c.Refer(ctx, director, from)
	if err != nil {
		return "", err
	}
	id, err := c.regionFromURL(head.Get("Location"))
	if status != http.StatusTemporaryRedirect || err != nil {
		return "", errors.Join(fmt.Errorf("%s did not redirect a client in %s to a gateway: status %d, location %q", layout.DirectorName(director), from.Name, status, head.Get("Location")), err)
	}
	return id, nil
}

// regionFromURL returns the region whose gateway a URL points to.
func (c *Client) regionFromURL(location string) (core.RegionID, error) {
	to, err := url.Parse(location)
	if err != nil {
		return "", err
	}
	addr, err := netip.ParseAddr(to.Hostname())
	if err != nil {
		return "", err
	}
	return c.layout.RegionAt(addr)
}
