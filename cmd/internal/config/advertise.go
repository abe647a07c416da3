package config

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"
)

// LookUp is the type of [net.Resolver.LookupNetIP].
type LookUp func(ctx context.Context, network, host string) ([]netip.Addr, error)

// ErrUnresolved is wrapped by the error for a name in gossip.advertise that has no usable address.
var ErrUnresolved = errors.New("the name has no usable address")

// AdvertisesName reports whether gossip.advertise has a host name.
func (c *Config) AdvertisesName() bool {
	_, err := netip.ParseAddrPort(c.Gossip.Advertise)
	return c.Gossip.Advertise != "" && err != nil
}

// advertisedAddress returns gossip.advertise, with a host name resolved by the system. A running member cannot change its
// address, so a reload keeps the first result.
func (c *Config) advertisedAddress(bind netip.Addr) (netip.AddrPort, error) {
	if !c.AdvertisesName() {
		return netip.ParseAddrPort(c.Gossip.Advertise)
	}
	_, number, _ := net.SplitHostPort(c.Gossip.Advertise) // the checker has validated it
	port, _ := strconv.ParseUint(number, 10, 16)
	if !c.loaded.advertised.IsValid() {
		addrs, err := c.lookUpAdvertised(context.Background(), bind)
		if err != nil {
			return netip.AddrPort{}, err
		}
		*c.loaded.advertised, _ = chooseAdvertised(addrs, bind)
	}
	return netip.AddrPortFrom(*c.loaded.advertised, uint16(port)), nil
}

// LookUpAdvertised returns the current addresses of the name in gossip.advertise, of which at least one is usable.
func (c *Config) LookUpAdvertised(ctx context.Context) ([]netip.Addr, error) {
	bind, _ := bindAddress(c.Gossip.Bind) // the checker has validated it
	return c.lookUpAdvertised(ctx, bind.Addr())
}

func (c *Config) lookUpAdvertised(ctx context.Context, bind netip.Addr) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	lookUp := c.loaded.lookUp
	if lookUp == nil {
		lookUp = net.DefaultResolver.LookupNetIP
	}
	host, _, _ := net.SplitHostPort(c.Gossip.Advertise)
	addrs, err := lookUp(ctx, "ip", host)
	if err != nil {
		return nil, fmt.Errorf("%w: %w; correct the name, or write an IP address", ErrUnresolved, err)
	}
	for i, a := range addrs {
		addrs[i] = a.Unmap()
	}
	if _, ok := chooseAdvertised(addrs, bind); !ok {
		return nil, fmt.Errorf("%w: %s resolves to %v, where other members cannot reach gossip.bind; correct /etc/hosts, or write an IP address", ErrUnresolved, host, addrs)
	}
	return addrs, nil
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
