package agent

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/multidial"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

// withPublishedAddrs returns a dialer that uses the addresses in a region's status if its host name gives no connection
// at once. Spillover then needs no resolver, delegated zone or live director. The name comes first, because a private
// zone may know a better path.
func withPublishedAddrs(dial link.DialFunc, snapshot func() core.Snapshot) link.DialFunc {
	if dial == nil {
		dial = link.Dialer().DialContext
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if _, err := netip.ParseAddrPort(address); err == nil {
			return dial(ctx, network, address)
		}
		return multidial.NameFirst(ctx, dial, network, address, publishedAddrs(snapshot(), address))
	}
}

// publishedAddrs returns the addresses of the endpoint that has the given host and port, unless several regions have it.
func publishedAddrs(s core.Snapshot, address string) (all []netip.Addr) {
	for _, r := range s.Regions() {
		i := slices.IndexFunc(r.Endpoints, func(e core.Endpoint) bool { return e.HostPort() == address })
		if i < 0 {
			continue
		}
		if len(all) > 0 {
			return nil
		}
		all = r.Endpoints[i].Addrs
	}
	return all
}
