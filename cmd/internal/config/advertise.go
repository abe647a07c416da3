package config

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"
)

// advertisedAddress returns gossip.advertise, with a host name resolved by the system. A running member cannot change its
// address, so a reload keeps the first result.
func (c *Config) advertisedAddress(bind netip.Addr) (netip.AddrPort, error) {
	if at, err := netip.ParseAddrPort(c.Gossip.Advertise); err == nil {
		return at, nil
	}
	host, number, _ := net.SplitHostPort(c.Gossip.Advertise) // the checker has validated both
	port, _ := strconv.ParseUint(number, 10, 16)
	if !c.loaded.advertised.IsValid() {
		ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
		defer cancel()
		addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if err != nil {
			return netip.AddrPort{}, fmt.Errorf("%w; correct the name, or write an IP address", err)
		}
		addr, ok := chooseAdvertised(addrs, bind)
		if !ok {
			return netip.AddrPort{}, fmt.Errorf("%s resolves to %v, where other members cannot reach gossip.bind; correct /etc/hosts, or write an IP address", host, addrs)
		}
		*c.loaded.advertised = addr
	}
	return netip.AddrPortFrom(*c.loaded.advertised, uint16(port)), nil
}

// chooseAdvertised returns the bound address if addrs has it, and otherwise the lowest that can lead to it, IPv4 first.
// It skips loopback addresses, which many systems list for their own name.
func chooseAdvertised(addrs []netip.Addr, bind netip.Addr) (best netip.Addr, ok bool) {
	for _, addr := range slices.SortedFunc(slices.Values(addrs), func(a, b netip.Addr) int { return a.Unmap().Compare(b.Unmap()) }) {
		switch addr = addr.Unmap(); {
		case addr == bind && !addr.IsUnspecified():
			return addr, true
		case !ok && addr.IsGlobalUnicast() && (addr.Is4() == bind.Is4() || bind == netip.IPv6Unspecified()):
			best, ok = addr, true
		}
	}
	return best, ok
}
