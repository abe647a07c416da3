package wan

import (
	"fmt"
	"net/netip"
	"slices"
)

// destination returns the index of the site that an IP packet is addressed to. It returns
// false for other destinations and for malformed packets.
func (w *WAN) destination(packet []byte) (int, bool) {
	const head4, head6 = 20, 40
	switch {
	case len(packet) >= head4 && packet[0]>>4 == 4:
		to := netip.AddrFrom4([4]byte(packet[16:20]))
		if all4.Contains(to) {
			return int(packet[18]) - 1, packet[18] > 0
		}
		return w.owner(to)
	case len(packet) >= head6 && packet[0]>>4 == 6:
		to := netip.AddrFrom16([16]byte(packet[24:40]))
		if all6.Contains(to) {
			return int(packet[31]) - 1, packet[30] == 0 && packet[31] > 0
		}
		return w.owner(to)
	}
	return 0, false
}

// owner returns the index of the site whose additional networks contain the address.
// There are few, so a linear search suffices.
func (w *WAN) owner(to netip.Addr) (int, bool) {
	for _, i := range w.owners {
		if slices.ContainsFunc(w.sites[i].Networks, func(n netip.Prefix) bool { return n.Contains(to) }) {
			return i, true
		}
	}
	return 0, false
}

// checkNetworks rejects additional networks that are invalid, reserved or overlapping.
func (o Options) checkNetworks() error {
	var seen []netip.Prefix
	for _, s := range o.Sites {
		for _, n := range s.Networks {
			switch first := n.Addr(); {
			case !n.IsValid() || n != n.Masked() || n.Bits() == 0:
				return fmt.Errorf("site %s: network %v must be a CIDR prefix without host bits, such as 133.242.0.0/16", s.Name, n)
			case first.IsLoopback(), first.IsMulticast(), first.IsLinkLocalUnicast(), first.IsUnspecified(), n.Overlaps(all4), n.Overlaps(all6):
				return fmt.Errorf("site %s: network %v is reserved; use a public unicast range", s.Name, n)
			}
			if i := slices.IndexFunc(seen, n.Overlaps); i >= 0 {
				return fmt.Errorf("site %s: network %v overlaps %v; each address must belong to one site", s.Name, n, seen[i])
			}
			seen = append(seen, n)
		}
	}
	return nil
}
