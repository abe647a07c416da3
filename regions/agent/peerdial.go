package agent

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/multidial"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

// withPublishedAddrs returns a dialer that uses the addresses in a region's status if its host name does not resolve.
// Spillover then needs neither a delegated zone nor a live director.
func withPublishedAddrs(dial link.DialFunc, snapshot func() regions.Snapshot) link.DialFunc {
	if dial == nil {
		dial = link.Dialer().DialContext
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if !errors.As(err, new(*net.DNSError)) {
			return conn, err
		}
		addrs := publishedAddrs(snapshot(), address)
		if len(addrs) == 0 {
			return nil, err
		}
		return multidial.First(ctx, dial, network, address, addrs)
	}
}

// publishedAddrs returns the addresses of the endpoint that has the given host and port, unless several regions have it.
func publishedAddrs(s regions.Snapshot, address string) (all []netip.Addr) {
	for _, r := range s.Regions() {
		i := slices.IndexFunc(r.Endpoints, func(e regions.Endpoint) bool { return e.HostPort() == address })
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
