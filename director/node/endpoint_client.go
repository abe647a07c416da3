package node

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/director/internal/addresses"
	"github.com/rhumb-lb/rhumb/director/mind"
	"github.com/rhumb-lb/rhumb/gossip/challenge"
	"github.com/rhumb-lb/rhumb/internal/adaptive"
	"github.com/rhumb-lb/rhumb/regions"
)

// maxReply limits the bytes read for a probe response, allowing for headers and chunk framing added by proxies.
const maxReply = 2*challenge.MaxAnswer + 16<<10

// livePath is the path of address checks. Agents answer it themselves and without an API key. Address checks cannot use
// the signed status probe instead, because an agent answers only 20 of them a second.
const livePath = "/v2/health/live"

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// endpointClient sends requests to one address of an endpoint. Each request uses a new connection, because an old
// one can outlive its listener. It avoids http.Transport, which keeps dialing after cancellation and would pile up
// two minutes of dials to an unresponsive region.
type endpointClient struct {
	dial dialFunc
	tls  *tls.Config // nil trusts the system's roots
}

func (o *Options) endpointClient() endpointClient { return endpointClient{o.Dial, o.ProbeTLS} }

// check implements [addresses.Options.Check].
func (c endpointClient) check(ctx context.Context, at regions.Endpoint, addr netip.Addr) addresses.Result {
	_, result := c.get(ctx, at, addr, livePath)
	return result
}

// get sends a GET request, with more time while this director is starved of CPU. It returns the body if the status is 200.
func (c endpointClient) get(ctx context.Context, at regions.Endpoint, addr netip.Addr, path string) ([]byte, addresses.Result) {
	ctx, cancel := adaptive.WithTimeout(ctx, mind.ProbeTimeout)
	defer cancel()
	conn, err := c.dial(ctx, "tcp", netip.AddrPortFrom(addr, at.Port).String())
	if err != nil {
		return nil, addresses.Result{
			Err: cmp.Or(context.Cause(ctx), err), Reached: errors.Is(err, syscall.ECONNREFUSED),
			NoRoute: errors.Is(err, syscall.ENETUNREACH) || errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EAFNOSUPPORT),
		}
	}
	defer func() { _ = conn.Close() }()
	// A past deadline interrupts pending reads and writes.
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	status, body, err := c.exchange(ctx, conn, at, path)
	return body, addresses.Result{Status: status, Reached: true, Err: err}
}

func (c endpointClient) exchange(ctx context.Context, conn net.Conn, at regions.Endpoint, path string) (status int, body []byte, err error) {
	if at.Scheme == "https" {
		trust := &tls.Config{}
		if c.tls != nil {
			trust = c.tls.Clone()
		}
		trust.ServerName = at.Host
		conn = tls.Client(conn, trust)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at.URL()+path, nil)
	if err != nil {
		return 0, nil, err
	}
	req.Close = true
	if err := req.Write(conn); err != nil {
		return 0, nil, fmt.Errorf("send the probe: %w", err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxReply)), req)
	if err != nil {
		return 0, nil, fmt.Errorf("read the probe response: %w", err)
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return resp.StatusCode, nil, nil
	}
	if body, err = io.ReadAll(io.LimitReader(resp.Body, challenge.MaxAnswer+1)); err != nil {
		return 0, nil, fmt.Errorf("read the probe response: %w", err)
	}
	return http.StatusOK, body, nil
}
