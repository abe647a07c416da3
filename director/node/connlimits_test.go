package node

import (
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver"
)

func TestClientsLeaveFilesForProbes(t *testing.T) {
	for _, files := range []int{64, 1024, 1 << 20} {
		redirector := new(Options).redirectLimits(files)
		dns := dnsserver.DefaultOptions().Limits
		lowerDNSLimits(&dns, files)
		if free := files - redirector.Connections - dns.TCPConns; free < files/3 {
			t.Errorf("clients leave %d of %d files", free, files)
		}
		if redirector.PerClient*clientDivisor > redirector.Connections || dns.TCPConnsPerSource*clientDivisor > dns.TCPConns {
			t.Errorf("with %d files, one client may take too many connections: %+v, %+v", files, redirector, dns)
		}
	}
}

// TestRedirectorBoundsConnections checks that unused connections give way to a client with a request, at the total
// limit and at the limit per client.
func TestRedirectorBoundsConnections(t *testing.T) {
	t.Parallel()
	const files = 32
	for _, trusted := range []bool{true, false} {
		m := newMembers(t)
		o := m.options()
		want := files / redirectFileDivisor
		if !trusted {
			o.TrustedProxies = nil
			want /= clientDivisor
		}
		d := m.director(o)
		d.http.guard.SetLimits(o.redirectLimits(files))
		var unused []net.Conn
		for range 2 * files {
			conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", d.listeners[0].Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = conn.Close() })
			unused = append(unused, conn)
		}
		if res, _ := get(t, d.redirectURL()+"/nothing"); res.StatusCode != http.StatusNotFound {
			t.Errorf("a request among unused connections got %s", res.Status)
		}
		if open := d.http.guard.Connections(); open > want {
			t.Errorf("trusted %v: %d connections are open, want at most %d", trusted, open, want)
		}
		_ = unused[0].SetReadDeadline(time.Now().Add(waitLimit))
		if _, err := io.ReadAll(unused[0]); err != nil {
			t.Errorf("the oldest connection was not closed: %v", err)
		}
		if evicted := counterTotal(t, o, "rhumb_guard_closed_total"); evicted == 0 {
			t.Error("no eviction was counted")
		}
	}
}

func counterTotal(t *testing.T, o Options, name string) (total float64) {
	t.Helper()
	families, err := o.Registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		if family.GetName() != name {
			continue
		}
		for _, m := range family.GetMetric() {
			total += m.GetCounter().GetValue()
		}
	}
	return total
}
