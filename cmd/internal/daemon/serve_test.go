package daemon

import (
	"net/netip"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestOwnAddressIsNoBackend(t *testing.T) {
	for listen, want := range map[string]bool{"127.0.0.1:8400": true, "[::1]:80": false, "[::]:8400": true, "192.0.2.1:8400": false} {
		if got := pointsAt("http://localhost:8400/v1", netip.MustParseAddrPort(listen)); got != want {
			t.Errorf("%s: loop %v", listen, got)
		}
	}
}
