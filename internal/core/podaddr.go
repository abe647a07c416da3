package core

import (
	"net/netip"
	"strings"
)

// This file tells apart the pods behind one address, such as the host names and paths of an ingress.
//
// An agent keys connections, credentials and findings by a pod's addresses. It therefore labels them with the rest of
// the pod's URL, which it stores as an IPv6 zone. A labeled address must pass through [PlainAddr] before it is dialed or shown.

// labelSeparator follows the address's own zone, which is usually empty.
const labelSeparator = "@"

// LabelPod returns p with its host name and path in each of its addresses.
func LabelPod(p Pod) Pod {
	label := p.Host + p.Path
	if label == "" {
		return p
	}
	for _, at := range [...]*netip.AddrPort{&p.HTTP, &p.GRPC, &p.OpenAI, &p.Metrics} {
		if addr := at.Addr(); addr.IsValid() {
			*at = netip.AddrPortFrom(netip.AddrFrom16(addr.As16()).WithZone(addr.Zone()+labelSeparator+label), at.Port())
		}
	}
	return p
}

// PlainAddr returns an address without its label.
func PlainAddr(at netip.AddrPort) netip.AddrPort {
	zone, _, isLabeled := strings.Cut(at.Addr().Zone(), labelSeparator)
	if !isLabeled {
		return at
	}
	return netip.AddrPortFrom(at.Addr().WithZone(zone).Unmap(), at.Port())
}

// HostHeader returns an address as a Host header. That has no zone, which is meaningful only locally (RFC 6874, section 1).
func HostHeader(at netip.AddrPort) string {
	return netip.AddrPortFrom(PlainAddr(at).Addr().WithZone(""), at.Port()).String()
}
