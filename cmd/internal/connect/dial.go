package connect

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/net/multidial"
)

// Resolver returns the addresses of a host, like [net.Resolver.LookupNetIP].
type Resolver func(ctx context.Context, network, host string) ([]netip.Addr, error)

// dialDirector connects to the redirector by its name.
func (p *Proxy) dialDirector(ctx context.Context, _, hostPort string) (net.Conn, error) {
	return p.dialAny(ctx, p.opts.URL.Scheme, hostPort, nil)
}

// dialRegion connects to the region whose endpoint is hostPort.
func (p *Proxy) dialRegion(ctx context.Context, network, hostPort string) (net.Conn, error) {
	r := p.known.at(hostPort)
	if r == nil {
		return nil, fmt.Errorf("%s is not the endpoint of a region", hostPort)
	}
	return r.dial(ctx, network, hostPort)
}

// dial connects to the addresses in the region's route. Its name cannot be resolved while the directors are gone.
func (r *region) dial(ctx context.Context, _, hostPort string) (net.Conn, error) {
	endpoint := r.endpoint.Load()
	conn, err := r.proxy.dialAny(ctx, endpoint.Scheme, hostPort, endpoint.Addrs)
	if err != nil {
		return nil, err
	}
	c := &regionConn{Conn: conn, region: r}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.conns[c] = struct{}{}
	return c, nil
}

// dialAny returns the first connection to one of addrs or, if there are none, to an address of the host.
func (p *Proxy) dialAny(ctx context.Context, scheme, hostPort string, addrs []netip.Addr) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, p.opts.RegionTimeout)
	defer cancel()
	if egress := p.egressFor(scheme, hostPort); egress != nil {
		return p.dialVia(ctx, egress, scheme, hostPort, addrs)
	}
	return p.dialDirect(ctx, hostPort, addrs)
}

// dialDirect is like dialAny, but uses no egress proxy.
func (p *Proxy) dialDirect(ctx context.Context, hostPort string, addrs []netip.Addr) (net.Conn, error) {
	host, _, err := net.SplitHostPort(hostPort)
	if err == nil && len(addrs) == 0 {
		addrs, err = p.opts.Resolve(ctx, "ip", host)
	}
	if err != nil {
		return nil, err
	}
	return multidial.First(ctx, p.opts.Dial, "tcp", hostPort, addrs)
}

// regionConn tells its region of every byte that arrives.
type regionConn struct {
	net.Conn
	region *region
}

func (c *regionConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.region.heard.Store(clock())
	}
	return n, err
}

// Close discards what the gateway has not received. The kernel would deliver that after a partition, and a request that
// another gateway has long served would run and be billed again.
func (c *regionConn) Close() error {
	if tcp, ok := c.Conn.(interface{ SetLinger(seconds int) error }); ok {
		_ = tcp.SetLinger(0) // fails only on a closed socket
	}
	c.region.mu.Lock()
	delete(c.region.conns, c)
	c.region.mu.Unlock()
	return c.Conn.Close()
}

// closeConns closes all connections to the region.
func (r *region) closeConns() {
	r.mu.Lock()
	conns := slices.Collect(maps.Keys(r.conns))
	r.mu.Unlock()
	for _, c := range conns {
		_ = c.Close()
	}
}
