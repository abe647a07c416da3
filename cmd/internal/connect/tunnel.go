package connect

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"sync/atomic"

	"github.com/rhumb-lb/rhumb/internal/net/multidial"
)

// An egress proxy is the one that HTTPS_PROXY or HTTP_PROXY names. Plain HTTP is tunneled too, because it carries
// HTTP/2 pings and gRPC.

// maxResponseHead bounds the headers of a response to one of the proxy's own requests.
const maxResponseHead = 64 << 10

// errTunnelDenied means that an egress proxy's rules forbid a destination.
var errTunnelDenied = errors.New("the destination is not allowed")

// egressFor returns the egress proxy for a destination, or nil to connect directly.
func (p *Proxy) egressFor(scheme, hostPort string) *url.URL {
	egress, _ := p.opts.Egress(&url.URL{Scheme: scheme, Host: hostPort}) // fails only in a CGI program
	return egress
}

// dialVia connects to one of a host's addresses, through the egress proxy unless NO_PROXY lists the host or the address.
// The name is sent only if there is no address, or if the egress proxy denies one: it may allow only certain names.
func (p *Proxy) dialVia(ctx context.Context, egress *url.URL, scheme, hostPort string, addrs []netip.Addr) (net.Conn, error) {
	if len(addrs) == 0 {
		return p.tunnel(ctx, egress, hostPort)
	}
	var denied atomic.Bool
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		if p.egressFor(scheme, address) == nil {
			return p.opts.Dial(ctx, network, address)
		}
		conn, err := p.tunnel(ctx, egress, address)
		if errors.Is(err, errTunnelDenied) {
			denied.Store(true)
		}
		return conn, err
	}
	conn, err := multidial.First(ctx, dial, "tcp", hostPort, addrs)
	if err != nil && denied.Load() {
		return p.tunnel(ctx, egress, hostPort)
	}
	return conn, err
}

// tunnel connects to target through an egress proxy (RFC 9110 section 9.3.6).
func (p *Proxy) tunnel(ctx context.Context, egress *url.URL, target string) (_ net.Conn, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("connect to %s through the proxy %s: %w", target, egress.Host, err)
		}
	}()
	conn, err := p.dialEgress(ctx, egress)
	if err != nil {
		return nil, err
	}
	keepOpen := context.AfterFunc(ctx, func() { _ = conn.Close() })
	tunnel, err := requestTunnel(conn, egress.User, target)
	if !keepOpen() {
		return nil, ctx.Err()
	}
	if err != nil {
		_ = conn.Close()
	}
	return tunnel, err
}

// dialEgress returns a connection to an egress proxy. A TLS handshake takes place at its first use.
func (p *Proxy) dialEgress(ctx context.Context, egress *url.URL) (net.Conn, error) {
	defaultPort, supported := map[string]string{"http": "80", "https": "443"}[egress.Scheme]
	if !supported {
		return nil, fmt.Errorf("its scheme is %s; use an http or https proxy, or list the fleet's zone in NO_PROXY", egress.Scheme)
	}
	conn, err := p.dialDirect(ctx, net.JoinHostPort(egress.Hostname(), cmp.Or(egress.Port(), defaultPort)), nil)
	if err != nil || egress.Scheme == "http" {
		return conn, err
	}
	config := &tls.Config{ServerName: egress.Hostname()}
	if p.opts.TLS != nil {
		config.RootCAs = p.opts.TLS.RootCAs
	}
	return tls.Client(conn, config), nil
}

// requestTunnel sends a CONNECT request and reads its response. user may be nil.
func requestTunnel(conn net.Conn, user *url.Userinfo, target string) (net.Conn, error) {
	req := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: target}, Host: target, Header: http.Header{}}
	if user != nil {
		password, _ := user.Password()
		req.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	if err := req.Write(conn); err != nil {
		return nil, err
	}
	head := bufio.NewReader(io.LimitReader(conn, maxResponseHead))
	res, err := http.ReadResponse(head, req) //nolint:bodyclose // what follows the headers is the tunnel
	if err != nil {
		return nil, err
	}
	switch status := res.StatusCode; {
	case status/100 == 2:
		early := io.LimitReader(head, int64(head.Buffered()))
		return &tunnelConn{Conn: conn, received: io.MultiReader(early, conn)}, nil
	case status == http.StatusProxyAuthRequired:
		return nil, fmt.Errorf("status %d: put a valid user and password in the proxy's URL", status)
	case status/100 == 4:
		return nil, fmt.Errorf("status %d: %w", status, errTunnelDenied)
	default:
		return nil, fmt.Errorf("status %d", status)
	}
}

// tunnelConn is a tunnel whose first bytes may have arrived together with the response to CONNECT.
type tunnelConn struct {
	net.Conn
	received io.Reader
}

func (c *tunnelConn) Read(p []byte) (int, error) { return c.received.Read(p) }
