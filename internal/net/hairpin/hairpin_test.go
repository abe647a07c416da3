package hairpin

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"testing"
)

var public = netip.MustParseAddr("192.0.2.10")

func TestInfer(t *testing.T) {
	private := netip.MustParseAddr("10.0.0.5")
	for _, c := range []struct {
		bound, advertised string
		want              NAT
	}{
		{"0.0.0.0:7946", "192.0.2.10:7946", NAT{public, ipv4Loopback}},
		{"10.0.0.5:7946", "192.0.2.10:0", NAT{public, private}},
		{"[::]:7946", "[2001:db8::1]:7946", NAT{netip.MustParseAddr("2001:db8::1"), netip.IPv6Loopback()}},
		{"0.0.0.0:7946", "10.0.0.5:7946", NAT{}},
		{"0.0.0.0:7946", "192.0.2.10:17946", NAT{}},
		{"192.0.2.10:7946", "192.0.2.10:7946", NAT{}},
	} {
		if got := infer(netip.MustParseAddrPort(c.bound), netip.MustParseAddrPort(c.advertised), []netip.Addr{private}); got != c.want {
			t.Errorf("%s as %s: got %v, want %v", c.bound, c.advertised, got, c.want)
		}
	}
}

func TestDialOrder(t *testing.T) {
	for to, want := range map[string][]string{
		"192.0.2.10:443":  {"127.0.0.1:443"},
		"192.0.2.10:8443": {"127.0.0.1:8443", "192.0.2.10:8443"},
		"192.0.2.11:443":  {"192.0.2.11:443"},
	} {
		var tried []string
		dial := func(_ context.Context, _, address string) (net.Conn, error) {
			if tried = append(tried, address); address == "127.0.0.1:8443" {
				return nil, net.ErrClosed
			}
			return new(net.TCPConn), nil
		}
		if _, _, err := (NAT{public, ipv4Loopback}).Dial(t.Context(), dial, netip.MustParseAddrPort(to)); err != nil || !slices.Equal(tried, want) {
			t.Errorf("%s: tried %v, want %v; %v", to, tried, want, err)
		}
	}
}
