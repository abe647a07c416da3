package agent

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// webPair is a certificate for 127.0.0.1, and a configuration that trusts it.
func webPair(t *testing.T) (tls.Certificate, *tls.Config) {
	t.Helper()
	s := httptest.NewTLSServer(http.NotFoundHandler()) // for the certificate that it makes
	defer s.Close()
	pool := x509.NewCertPool()
	pool.AddCert(s.Certificate())
	return s.TLS.Certificates[0], &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
}

// TestProtocols checks for each client protocol that streams are unbuffered and
// survive a graceful shutdown.
func TestProtocols(t *testing.T) {
	t.Parallel()
	pair, trust := webPair(t)
	for _, c := range []struct {
		name, scheme, proto string
		choose              func(*http.Protocols)
	}{
		{"1.1", "http", "HTTP/1.1", func(p *http.Protocols) { p.SetHTTP1(true) }},
		{"h2c", "http", "HTTP/2.0", func(p *http.Protocols) { p.SetUnencryptedHTTP2(true) }},
		{"1.1 over TLS", "https", "HTTP/1.1", func(p *http.Protocols) { p.SetHTTP1(true) }},
		{"h2", "https", "HTTP/2.0", func(p *http.Protocols) { p.SetHTTP2(true) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			m := newMembers(t)
			o, pods := m.options("eu-west", "llama")
			if c.scheme == "https" {
				o.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
			}
			s := m.start(o, pods)
			way := &http.Transport{DisableCompression: true, Protocols: new(http.Protocols), TLSClientConfig: trust.Clone()}
			c.choose(way.Protocols)
			s.client.Transport, s.scheme = way, c.scheme
			m.waitForRegion("eu-west", "it serves", func(r *core.Region) bool { return !r.Stopping })
			const tokens = 100
			s.slow(true)
			x, err := s.open("llama", "long", tokens)
			if err != nil || !x.next() {
				t.Fatalf("no stream: %v", err)
			}
			if x.res.Proto != c.proto {
				t.Errorf("spoke %s, want %s", x.res.Proto, c.proto)
			}
			s.stop()
			rhumbtest.Eventually(t, testTimeout, func() bool { return refused(s.Addrs()[0].String()) }, "new connections are refused")
			s.slow(false)
			if events, err := x.readRemaining(); err != nil || events != tokens-1 {
				t.Errorf("the stream gave %d more events, %v; want %d", events, err, tokens-1)
			}
			if err := s.end(); err != nil {
				t.Errorf("ended with %v", err)
			}
		})
	}
}

func TestNamesThatFailOverPreferHTTP1(t *testing.T) {
	t.Parallel()
	pair, trust := webPair(t)
	const own, moving = "eu-west.example.com", "llama.example.com"
	both := []string{"h2", "http/1.1"}
	for _, c := range []struct {
		name, host string
		offered    []string
		change     func(*Options)
		want       string
	}{
		{"a name that fails over", moving, both, func(*Options) {}, "http/1.1"},
		{"gRPC", moving, []string{"h2"}, func(*Options) {}, "h2"},
		{"the endpoint's name", strings.ToUpper(own), both, func(*Options) {}, "h2"},
		{"an address", "127.0.0.1", both, func(*Options) {}, "h2"},
		{"the setting", moving, both, func(o *Options) { o.PreferHTTP2 = true }, "h2"},
		{"no fleet", moving, both, func(o *Options) { o.Standalone = true }, "h2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			m := newMembers(t)
			o, pods := m.options("eu-west", "llama")
			o.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
			o.Endpoints[0].Host = own
			c.change(&o)
			dialer := tls.Dialer{Config: trust.Clone()}
			dialer.Config.ServerName, dialer.Config.NextProtos = c.host, c.offered
			conn, err := dialer.DialContext(t.Context(), "tcp", m.start(o, pods).Addrs()[0].String())
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = conn.Close() }()
			if got := conn.(*tls.Conn).ConnectionState().NegotiatedProtocol; got != c.want {
				t.Errorf("negotiated %q, want %q", got, c.want)
			}
		})
	}
}

// TestPlainHTTPOnTLSPort checks the error for plain HTTP on a TLS port.
func TestPlainHTTPOnTLSPort(t *testing.T) {
	t.Parallel()
	pair, _ := webPair(t)
	m := newMembers(t)
	o, pods := m.options("eu-west", "llama")
	o.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	s := m.start(o, pods)
	s.client.Timeout = time.Minute
	if res, text, err := s.do(http.MethodGet, s.url("/v2/health/live"), ""); err != nil || res.StatusCode != http.StatusBadRequest || !strings.Contains(text, "HTTPS") {
		t.Errorf("%v %q %v", res, text, err)
	}
}

func TestPlainListenServesWithoutTLSBesideTheTLSPort(t *testing.T) {
	t.Parallel()
	pair, _ := webPair(t)
	m := newMembers(t)
	o, pods := m.options("eu-west", "llama")
	o.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	o.PlainListen = []string{"127.0.0.1:0"}
	reserved := o.ListenStream
	o.ListenStream = func(ctx context.Context, network, address string) (net.Listener, error) {
		if address == o.PlainListen[0] {
			return new(net.ListenConfig).Listen(ctx, network, address)
		}
		return reserved(ctx, network, address)
	}
	s := m.start(o, pods)
	s.client.Timeout = time.Minute
	for i, want := range []int{http.StatusBadRequest, http.StatusOK} {
		if res, text, err := s.do(http.MethodGet, "http://"+s.Addrs()[i].String()+"/v2/health/live", ""); err != nil || res.StatusCode != want {
			t.Errorf("listener %d: %v %q %v, want %d", i, res, text, err, want)
		}
	}
}
