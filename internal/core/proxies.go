package core

import (
	"net/netip"
	"slices"
	"strings"
)

// TrustedProxies lists the networks whose X-Forwarded-For headers are trusted.
// An empty list is the safe default, because a sender that can set the client
// address can influence routing.
type TrustedProxies []netip.Prefix

// NewTrustedProxies masks the prefixes and converts IPv4-mapped ones to IPv4.
func NewTrustedProxies(networks []netip.Prefix) TrustedProxies {
	t := make(TrustedProxies, 0, len(networks))
	for _, p := range networks {
		if p.Addr().Is4In6() && p.Bits() >= 96 {
			p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
		}
		t = append(t, p.Masked())
	}
	return t
}

// Has reports whether addr belongs to a trusted proxy.
func (t TrustedProxies) Has(addr netip.Addr) bool {
	return slices.ContainsFunc(t, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// Client returns the client address of a request. This is peer ("address:port")
// or, if peer is trusted, the rightmost untrusted address in X-Forwarded-For;
// entries further left can be forged. A malformed entry ends the search at the
// last valid address. The result is invalid if peer cannot be parsed.
func (t TrustedProxies) Client(peer string, forwardedFor []string) netip.Addr {
	addr := ParseHop(peer)
	if !t.Has(addr) {
		return addr
	}
	hops := strings.Split(strings.Join(forwardedFor, ","), ",")
	for i := len(hops) - 1; i >= 0 && t.Has(addr); i-- {
		hop := ParseHop(strings.TrimSpace(hops[i]))
		if !hop.IsValid() {
			break
		}
		addr = hop
	}
	return addr
}

// ParseHop parses an IP address with optional port and brackets, as found in
// RemoteAddr and forwarding headers, and drops any IPv6 zone. It returns an
// invalid address on failure.
func ParseHop(s string) netip.Addr {
	withPort, err := netip.ParseAddrPort(s) // first, because every RemoteAddr has a port
	addr := withPort.Addr()
	if err != nil {
		addr, _ = netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(s, "["), "]"))
	}
	return addr.Unmap().WithZone("")
}
