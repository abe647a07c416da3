package liverun

import (
	"context"
	"fmt"
	"net"
	"net/netip"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// network is the network that a drill runs on: loopback or an emulated WAN.
type network interface {
	// addr returns a site's nth address, for n from 1 to 254.
	addr(site string, n int) netip.Addr
	// admin returns the admin API address of a site's daemon.
	admin(site string) netip.AddrPort
	// command wraps a command line so that it runs inside a site.
	command(site, bin string, args []string) (string, []string)
	// Dial connects from a site.
	Dial(ctx context.Context, site, network, address string) (net.Conn, error)
	// Run forwards packets until ctx is canceled.
	Run(ctx context.Context) error
	Close() error
}

// These are the ports that a drill's processes listen on. They can be fixed because every process
// has its own address.
const (
	gatewayPort = 8080 // also used by redirectors
	adminPort   = 8088
	dnsPort     = 5300
	gossipPort  = 7946
	podPort     = 8000
	metricsPort = 8002
	controlPort = 8003
)

// The range of host numbers that pods use within their site's /24.
const (
	firstPod = 11
	lastPod  = 254
)

// sitePlace is a site's name and its location, as written in the drill.
type sitePlace struct{ name, at string }

// daemonSites returns the sites of a drill's regions and directors.
func daemonSites(d *simulations.Drill) (out []sitePlace) {
	for _, r := range d.World.Regions {
		out = append(out, sitePlace{string(r.Name), r.At})
	}
	for _, director := range d.World.Directors {
		out = append(out, sitePlace{director.Name, director.At})
	}
	return out
}

// loopback gives each site a /24 within a loopback /16. It adds no latency.
type loopback struct {
	net   byte
	index map[string]byte
}

func newLoopback(sites []sitePlace) (*loopback, error) {
	l := &loopback{net: layout.Random().Net.Addr().As4()[1], index: map[string]byte{}}
	if len(sites) > 250 {
		return nil, fmt.Errorf("drill has %d sites (regions, directors and resolver locations); loopback supports at most 250", len(sites))
	}
	for i, s := range sites {
		l.index[s.name] = byte(i + 1)
	}
	return l, nil
}

func (l *loopback) addr(site string, n int) netip.Addr {
	return netip.AddrFrom4([4]byte{127, l.net, l.index[site], byte(n)})
}

func (l *loopback) admin(site string) netip.AddrPort {
	return netip.AddrPortFrom(l.addr(site, 1), adminPort)
}

func (l *loopback) command(_, bin string, args []string) (string, []string) { return bin, args }

func (l *loopback) Dial(ctx context.Context, _, network, address string) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, network, address)
}

func (l *loopback) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func (l *loopback) Close() error { return nil }
