// Package layout defines the demo cluster's topology and loopback addresses: two
// directors and three regions, each with an agent and pods.
package layout

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Zone is the demo's DNS zone. The .test domain is never delegated (RFC 6761).
const Zone = "inference.test"

// Default ports. Changing Layout.Port shifts them all by the same offset.
const (
	defaultPort = 8080 // gateways and redirectors
	dnsPort     = 5300
	adminPort   = 8088
	gossipPort  = 7946
	podPort     = 8000
	grpcPort    = 8001
	openaiPort  = 9000
	metricsPort = 8002
	controlPort = 8089
)

// Directors is the number of directors. The first also serves DNS on [::1].
const Directors = 2

// PodsPerRegion is the number of pods in a region, enough to lose one and still balance
// load.
const PodsPerRegion = 3

// Place is one of the demo's regions.
type Place struct {
	ID     core.RegionID
	At     core.Location
	Models []string
}

// Places lists the demo's regions in subnet order.
var Places = []Place{
	{"us-east", core.Location{Lat: 38_940_000, Lon: -77_450_000}, []string{"llama", "mistral"}},
	{"eu-west", core.Location{Lat: 53_350_000, Lon: -6_260_000}, []string{"llama", "mistral"}},
	{"ap-northeast", core.Location{Lat: 35_680_000, Lon: 139_690_000}, []string{"llama"}},
}

// Layout determines a cluster's addresses. Net is a loopback /16. Port is the gateway
// port, from which all other ports are derived.
type Layout struct {
	Net  netip.Prefix
	Port uint16
}

// Default returns the layout for 127.0.0.0/16 and port 8080.
func Default() Layout {
	return Layout{Net: netip.MustParsePrefix("127.0.0.0/16"), Port: defaultPort}
}

// Check verifies that Net is a loopback /16 and that all derived ports are valid and
// unprivileged.
func (l Layout) Check() error {
	if !l.Net.IsValid() || !l.Net.Addr().Is4() || l.Net.Bits() != 16 || !l.Net.Addr().IsLoopback() || l.Net != l.Net.Masked() {
		return fmt.Errorf("invalid net %s: must be a loopback /16, such as 127.9.0.0/16", l.Net)
	}
	lowest, highest := dnsPort-defaultPort, openaiPort-defaultPort
	if p := int(l.Port); p+lowest < 1024 || p+highest > 65535 {
		return fmt.Errorf("invalid port %d: must be %d to %d, so that all derived ports are valid and unprivileged", l.Port, 1024-lowest, 65535-highest)
	}
	return nil
}

// at returns host a.b.x.y of the layout's network, with port shifted by the layout's
// offset.
func (l Layout) at(x, y int, port int) netip.AddrPort {
	b := l.Net.Addr().As4()
	b[2], b[3] = byte(x), byte(y)
	return netip.AddrPortFrom(netip.AddrFrom4(b), uint16(port-defaultPort+int(l.Port)))
}

// Gateway returns the gateway address of a region, indexed from 0.
func (l Layout) Gateway(region int) netip.AddrPort { return l.at(region+1, 1, defaultPort) }

// Redirect returns the redirector address of a director, indexed from 0.
func (l Layout) Redirect(director int) netip.AddrPort { return l.at(0, director+1, defaultPort) }

// DNS returns the address of a director's name server.
func (l Layout) DNS(director int) netip.AddrPort { return l.at(0, director+1, dnsPort) }

// Admin returns the address of a director's admin API.
func (l Layout) Admin(director int) netip.AddrPort { return l.at(0, director+1, adminPort) }

// Control returns the address of the demo's control API.
func (l Layout) Control() netip.AddrPort { return l.at(0, 1, controlPort) }

// DNS6 returns the IPv6 address of the first director's name server, and whether it is
// used. Only the default network uses it, because loopback has a single IPv6 address.
func (l Layout) DNS6() (netip.AddrPort, bool) {
	at := netip.AddrPortFrom(netip.IPv6Loopback(), l.DNS(0).Port())
	return at, l.Net == Default().Net && hasIPv6()
}

// AgentAdmin returns the address of an agent's admin API.
func (l Layout) AgentAdmin(region int) netip.AddrPort { return l.at(region+1, 1, adminPort) }

// AgentGossip returns an agent's gossip address.
func (l Layout) AgentGossip(region int) netip.AddrPort { return l.at(region+1, 1, gossipPort) }

// DirectorGossip returns a director's gossip address.
func (l Layout) DirectorGossip(director int) netip.AddrPort { return l.at(0, director+1, gossipPort) }

// PodHTTP returns the address of a pod's HTTP frontend.
func (l Layout) PodHTTP(region, pod int) netip.AddrPort { return l.at(region+1, 11+pod, podPort) }

// PodGRPC returns the address of a pod's gRPC frontend.
func (l Layout) PodGRPC(region, pod int) netip.AddrPort { return l.at(region+1, 11+pod, grpcPort) }

// PodOpenAI returns the address of a pod's OpenAI frontend.
func (l Layout) PodOpenAI(region, pod int) netip.AddrPort { return l.at(region+1, 11+pod, openaiPort) }

// PodMetrics returns the address of a pod's metrics endpoint.
func (l Layout) PodMetrics(region, pod int) netip.AddrPort {
	return l.at(region+1, 11+pod, metricsPort)
}

// RegionAt returns the region whose gateway has the given address.
func (l Layout) RegionAt(addr netip.Addr) (core.RegionID, error) {
	for r, p := range Places {
		if l.Gateway(r).Addr() == addr {
			return p.ID, nil
		}
	}
	return "", fmt.Errorf("%s is not the gateway address of any region", addr)
}

// RedirectURL returns the base URL of a director's redirector.
func (l Layout) RedirectURL(director int) string { return "http://" + l.Redirect(director).String() }

// GatewayURL returns the base URL of a region's gateway.
func (l Layout) GatewayURL(region int) string { return "http://" + l.Gateway(region).String() }

// hasIPv6 reports whether this machine has ::1.
func hasIPv6() bool {
	return tryBind(context.Background(), netip.AddrPortFrom(netip.IPv6Loopback(), 0), "udp") == nil
}

// ErrTaken indicates that an address of the layout is already in use.
var ErrTaken = errors.New("address in use")

// TryAll briefly binds every address of the layout and reports those in use, so that a
// cluster does not fail halfway through startup.
func (l Layout) TryAll(ctx context.Context) error {
	var errs []error
	try := func(at netip.AddrPort, what string, networks ...string) {
		if err := tryBind(ctx, at, networks...); err != nil {
			errs = append(errs, fmt.Errorf("%w: %s (%s): %w; stop the process using it, or move the demo with --net 127.9.0.0/16 or --port 18080", ErrTaken, at, what, err))
		}
	}
	try(l.Control(), "demo control API", "tcp")
	for d := range Directors {
		name := DirectorName(d)
		try(l.DNS(d), name+" DNS", "udp", "tcp")
		try(l.Redirect(d), name+" redirect", "tcp")
		try(l.Admin(d), name+" admin", "tcp")
		try(l.DirectorGossip(d), name+" gossip", "udp", "tcp")
	}
	if at, ok := l.DNS6(); ok {
		try(at, DirectorName(0)+" DNS", "udp", "tcp")
	}
	for r, p := range Places {
		try(l.Gateway(r), string(p.ID)+" gateway", "tcp")
		try(l.AgentAdmin(r), string(p.ID)+" admin", "tcp")
		try(l.AgentGossip(r), string(p.ID)+" gossip", "udp", "tcp")
		for k := range PodsPerRegion {
			name := "pod " + PodName(p.ID, k)
			try(l.PodHTTP(r, k), name, "tcp")
			try(l.PodMetrics(r, k), name+" metrics", "tcp")
			try(l.PodGRPC(r, k), name+" gRPC", "tcp")
			try(l.PodOpenAI(r, k), name+" OpenAI", "tcp")
		}
	}
	return errors.Join(errs...)
}

func tryBind(ctx context.Context, at netip.AddrPort, networks ...string) (err error) {
	for _, network := range networks {
		var socket io.Closer
		if network == "udp" {
			socket, err = new(net.ListenConfig).ListenPacket(ctx, network, at.String())
		} else {
			socket, err = new(net.ListenConfig).Listen(ctx, network, at.String())
		}
		if err != nil {
			return err
		}
		_ = socket.Close()
	}
	return nil
}

// DirectorName returns the name of a director, indexed from 0.
func DirectorName(director int) string { return fmt.Sprintf("ns%d", director+1) }

// PodName returns the name of a region's pod, indexed from 0.
func PodName(region core.RegionID, pod int) string { return fmt.Sprintf("%s-%d", region, pod) }
