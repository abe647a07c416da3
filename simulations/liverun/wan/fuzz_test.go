package wan

import (
	"bytes"
	"net/netip"
	"testing"
)

// FuzzReadMatrix checks that every accepted RTT is within range.
func FuzzReadMatrix(f *testing.F) {
	for _, text := range []string{"from,to,rtt_ms\na,b,80.5\n", "from,to,rtt_ms\na,b,-0\n", "from,to,rtt_ms\n\"a\n", "", "from,to,rtt_ms\na,b,1e5\n"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		m, err := ReadMatrix(bytes.NewReader(text))
		if err != nil {
			return
		}
		for pair, rtt := range m {
			if rtt < 0 || rtt > 2*60*1000*ms {
				t.Errorf("%v: %v", pair, rtt)
			}
		}
	})
}

// FuzzDestination checks that a packet is routed only to the site that owns its
// destination.
func FuzzDestination(f *testing.F) {
	for _, a := range []string{"198.18.1.1", "198.18.0.0", "2001:2:0:fe::1", "ff02::1"} {
		f.Add(packetTo(netip.MustParseAddr(a)))
	}
	f.Fuzz(func(t *testing.T, packet []byte) {
		i, ok := new(WAN).destination(packet)
		if !ok {
			return
		}
		s, to := siteAt(i, "x"), packet[16:20]
		if packet[0]>>4 == 6 {
			to = packet[24:40]
		}
		at, _ := netip.AddrFromSlice(to)
		if !s.Net4.Contains(at) && !s.Net6.Contains(at) {
			t.Errorf("%v is not in %v", at, s)
		}
	})
}
