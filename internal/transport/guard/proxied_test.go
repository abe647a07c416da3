package guard

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"
)

const (
	headerV1 = "PROXY TCP4 192.0.2.7 192.0.2.1 4711 443\r\n"
	sigV2    = "\r\n\r\n\x00\r\nQUIT\n"
	// headerV2 has a NOOP extension, as load balancers add their own.
	headerV2 = sigV2 + "\x21\x11\x00\x10" + "\xc0\x00\x02\x07\xc0\x00\x02\x01\x12\x67\x01\xbb" + "\x04\x00\x01\x00"
)

// askThrough sends a header and a request, and returns the response's body, or "refused". The connection stays open.
func (p *port) askThrough(header string) string {
	_, address, _ := strings.Cut(p.url, "://")
	c, err := new(net.Dialer).DialContext(p.t.Context(), "tcp", address)
	if err != nil {
		p.t.Fatal(err)
	}
	raw := c
	p.t.Cleanup(func() { _ = raw.Close() })
	_ = c.SetDeadline(time.Now().Add(patience))
	if p.trust != nil {
		_, _ = io.WriteString(c, header)
		config := p.trust.Clone()
		config.ServerName = "127.0.0.1"
		c, header = tls.Client(c, config), ""
	}
	_, _ = io.WriteString(c, header+"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil || res.StatusCode != http.StatusOK {
		return "refused"
	}
	return res.Header.Get("Client")
}

func TestProxyProtocol(t *testing.T) {
	local := []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	echo := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Client", netip.MustParseAddrPort(r.RemoteAddr).Addr().String())
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}
	for _, secure := range []bool{false, true} {
		p := serve(t, secure, Limits{ProxyProtocol: local, PerClient: 2}, echo)
		for _, c := range []struct{ name, header, want string }{
			{"version 1", headerV1, "192.0.2.7"},
			{"version 2", headerV2, "192.0.2.7"},
			{"beyond the client's limit", headerV1, "refused"},
			{"another client", "PROXY TCP6 2001:db8::7 2001:db8::1 4711 443\r\n", "2001:db8::7"},
			{"a health check", sigV2 + "\x20\x00\x00\x00", "127.0.0.1"},
			{"an unknown client", "PROXY UNKNOWN\r\n", "127.0.0.1"},
			{"an unspecified family", sigV2 + "\x21\x00\x00\x00", "127.0.0.1"},
			{"an unknown command", sigV2 + "\x22\x00\x00\x00", "refused"},
			{"no header", "", "refused"},
			{"a bad address", "PROXY TCP4 192.0.2 192.0.2.1 4711 443\r\n", "refused"},
		} {
			if got := p.askThrough(c.header); got != c.want {
				t.Errorf("%s, TLS %v: got %s, want %s", c.name, secure, got, c.want)
			}
		}
		if got := serve(t, secure, Limits{Exempt: local}, echo).askThrough(headerV1); got != "refused" {
			t.Errorf("a header from another network, TLS %v: got %s", secure, got)
		}
	}
}

// FuzzProxyHeader checks that a header never takes bytes of what follows it.
func FuzzProxyHeader(f *testing.F) {
	f.Add([]byte(headerV1 + "GET"))
	f.Add([]byte(headerV2 + "GET"))
	f.Fuzz(func(t *testing.T, data []byte) {
		in := bytes.NewReader(data)
		if _, err := readProxyHeader(in); err != nil {
			return
		}
		used := len(data) - in.Len()
		if _, err := readProxyHeader(bytes.NewReader(data[:used-1])); err == nil {
			t.Errorf("%d bytes were read, but fewer make a header", used)
		}
	})
}
