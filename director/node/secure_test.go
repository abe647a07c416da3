package node

import (
	"context"
	"net"
	"os/exec"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// TestDNSOverTLSAndHTTPS queries a director with dig over each transport.
func TestDNSOverTLSAndHTTPS(t *testing.T) {
	t.Parallel()
	dig, err := exec.LookPath("dig")
	if err != nil {
		t.Skip("dig is not installed (Debian: bind9-dnsutils)")
	}
	m := newMembers(t)
	o := m.options()
	o.RedirectTLS, o.DNSOverTLS, o.DNSOverHTTPS = rhumbtest.Certificate(t, 1), []string{"127.0.0.1:0"}, true
	d := m.director(o)
	m.agent("eu-west", dublin, serves("llama", 24, 2))
	rhumbtest.Eventually(t, waitLimit, func() bool { return d.Ready() == nil }, "it answers")
	for flags, at := range map[string]net.Addr{
		"+tls": d.secure[0].Addr(), "+tls +keepopen": d.secure[0].Addr(), "+https": d.listeners[0].Addr(), "+https-get": d.listeners[0].Addr(),
	} {
		host, port, err := net.SplitHostPort(at.String())
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
		out, err := exec.CommandContext(ctx, dig, append(strings.Fields(flags), "-r", "@"+host, "-p", port, "llama.inference.test", "A", "inference.test", "SOA")...).CombinedOutput()
		cancel()
		if text := string(out); err != nil || strings.Count(text, "status: NOERROR") != 2 || strings.Count(text, "ANSWER: 1,") != 2 {
			t.Errorf("dig %s: %v\n%s", flags, err, out)
		}
	}
	if res, text := get(t, "http://"+d.private.Addr().String()+"/metrics"); !strings.Contains(text, `rhumb_dns_queries_total{qtype="A",rcode="NOERROR",transport="https"} 2`) || !strings.Contains(text, `transport="tls"} 2`) {
		t.Errorf("%s, and the metrics lack the DoT and DoH queries", res.Status)
	}
}
