package agent

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strconv"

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
		for _, to := range publishedAddrs(snapshot(), address) {
			if conn, err = dial(ctx, network, to.String()); err == nil {
				break
			}
		}
		return conn, err
	}
}

// publishedAddrs returns the addresses of the endpoint that has the given host and port, unless several regions have it.
func publishedAddrs(s regions.Snapshot, address string) (all []netip.AddrPort) {
	for _, r := range s.Regions() {
		i := slices.IndexFunc(r.Endpoints, func(e regions.Endpoint) bool { return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))) == address })
		if i < 0 {
			continue
		}
		if all != nil {
			return nil
		}
		for _, addr := range r.Endpoints[i].Addrs {
			all = append(all, netip.AddrPortFrom(addr, r.Endpoints[i].Port))
		}
	}
	return all
}
