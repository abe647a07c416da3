package loadtest

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// gateway is where a region's clients send their requests.
type gateway struct {
	region, url string
	// addresses, if there are any, take the place of a DNS lookup. The zone need not be delegated yet.
	addresses []string
}

// findGateway returns the gateway of a region, or the one that the operator has named.
func findGateway(fleet *adminapi.Overview, id, named, admin string) (gateway, error) {
	g := gateway{region: id}
	region := &fleet.Regions[slices.IndexFunc(fleet.Regions, func(r adminapi.Region) bool { return r.ID == id })]
	switch {
	case named != "":
		u, err := url.Parse(named)
		if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.User != nil {
			return g, errors.New("--url: write the gateway's address like https://inference.example.com")
		}
		g.url = strings.TrimSuffix(strings.TrimSuffix(named, "/"), "/v1")
	case fleet.Standalone:
		g.url = reachedLike(admin, fleet.Gateway)
	case len(region.Endpoints) > 0:
		g.url = region.Endpoints[0]
		for _, a := range region.Addresses {
			if a.Endpoint == g.url && (a.State == "up" || a.State == "unverified") {
				g.addresses = append(g.addresses, a.Address)
			}
		}
	}
	if g.url == "" {
		return g, fmt.Errorf("the address of the gateway of %s is not known; pass it with --url", mark.Name(id))
	}
	return g, nil
}

// reachedLike returns the URL of a gateway that listens on all addresses, with the host of its admin API. It returns "" if
// the gateway listens only on the loopback address of another machine.
func reachedLike(admin, listening string) string {
	if !strings.Contains(admin, "://") {
		admin = "http://" + admin
	}
	adminURL, adminErr := url.Parse(admin)
	u, err := url.Parse(listening)
	if adminErr != nil || err != nil {
		return ""
	}
	bound, _ := netip.ParseAddr(u.Hostname()) // an invalid address is neither of the two below
	adminIP, _ := netip.ParseAddr(adminURL.Hostname())
	switch {
	case bound.IsUnspecified():
		u.Host = net.JoinHostPort(adminURL.Hostname(), u.Port())
	case bound.IsLoopback() && !adminIP.IsLoopback() && adminURL.Hostname() != "localhost":
		return ""
	}
	return u.String()
}

// transport returns a transport that uses the gateway's addresses in turn.
func (g gateway) transport(trust *tls.Config) *http.Transport {
	const dialTimeout, idleConns = 10 * time.Second, 1 << 16
	dial := hostnet.Dialer(&net.Dialer{Timeout: dialTimeout})
	var dials atomic.Uint64
	transport := &http.Transport{TLSClientConfig: trust, MaxIdleConnsPerHost: idleConns}
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		if _, port, err := net.SplitHostPort(address); err == nil && len(g.addresses) > 0 {
			address = net.JoinHostPort(g.addresses[dials.Add(1)%uint64(len(g.addresses))], port)
		}
		return dial(ctx, network, address)
	}
	return transport
}
