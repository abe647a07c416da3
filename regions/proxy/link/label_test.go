package link

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestCallsDialLabeledAddressesUnchanged(t *testing.T) {
	for _, address := range []string{"192.0.2.1:8001", "[2001:db8::1]:8001", "[fe80::1%eth0]:8001"} {
		plain := netip.MustParseAddrPort(address)
		labeled := core.LabelPod(core.Pod{GRPC: plain, Host: "GPU.test", Path: "/a:b/c"}).GRPC
		if labeled == plain || core.PlainAddr(labeled) != plain {
			t.Errorf("%s is labeled as %s", plain, labeled)
		}
		dial := func(_ context.Context, _, addr string) (net.Conn, error) { return nil, errors.New(addr) }
		req := &http.Request{URL: &url.URL{Scheme: "http", Host: labeled.String()}, Host: "gpu.test", Header: http.Header{}}
		_, err := New(Options{Dial: dial, Timeout: time.Minute}).To(Target{GRPC: true}).RoundTrip(req)
		if err == nil || err.Error() != labeled.String() {
			t.Errorf("%s: dialed %v", labeled, err)
		}
	}
}
