package smoketest

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// names answers every question for an address with 127.0.0.1, and any other with nothing.
func names(t *testing.T) netip.AddrPort {
	c, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	go func() {
		b := make([]byte, 1500)
		for {
			n, from, err := c.ReadFrom(b)
			if err != nil {
				return
			}
			const header = 12
			question := header + bytes.IndexByte(b[header:n], 0) + 5 // the name's end, type and class
			a := append([]byte{b[0], b[1], 0x84, 0, 0, 1, 0, 0, 0, 0, 0, 0}, b[header:question]...)
			if b[question-3] == 1 { // A
				a[7] = 1
				a = append(a, 0xc0, header, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 127, 0, 0, 1)
			}
			_, _ = c.WriteTo(a, from)
		}
	}()
	return c.LocalAddr().(*net.UDPAddr).AddrPort()
}

func TestMake(t *testing.T) {
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch {
		case r.Header.Get("Authorization") != "Bearer secret":
			http.Error(w, "who are you?", http.StatusUnauthorized)
		case r.URL.Path != "/v2/models/llama/generate" || !strings.Contains(string(body), `"max_tokens":1`):
			http.NotFound(w, r)
		default:
			_, _ = io.WriteString(w, `{"text_output":"!"}`)
		}
	}))
	defer s.Close()
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	port := s.Listener.Addr().(*net.TCPAddr).AddrPort().Port()
	// The server's certificate is for example.com and what is below it.
	o := Options{Zone: "example.com", Scheme: "https", Port: port, Key: "secret", Resolver: names(t), Roots: &tls.Config{RootCAs: roots, ServerName: "example.com"}}
	good := o.Make(t.Context(), "eu", "llama")
	if good.Failed != "" || good.Name <= 0 || good.Ready < good.Name || good.First < good.Ready || good.All < good.First {
		t.Errorf("%+v", good)
	}
	stranger, untrusting := o, o
	stranger.Key, untrusting.Roots = "", nil
	all := Trials{good, o.Make(t.Context(), "eu", "other"), stranger.Make(t.Context(), "eu", "llama"), untrusting.Make(t.Context(), "eu", "llama")}
	if all.Failed() != 3 {
		t.Errorf("%d failed:\n%v", all.Failed(), all)
	}
	for i, want := range []string{"ok", "404 Not Found", "401 Unauthorized: who are you?", "certificate"} {
		if line := strings.Split(all.String(), "\n")[1+i]; !strings.Contains(line, want) {
			t.Errorf("%q, want %q", line, want)
		}
	}
}

// TestLeave: a file and a Pushgateway have the last results, and no others.
func TestLeave(t *testing.T) {
	var pushed atomic.Pointer[string]
	gateway := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		said := r.Method + " " + r.URL.Path + "\n" + string(text)
		pushed.Store(&said)
	}))
	defer gateway.Close()
	file := filepath.Join(t.TempDir(), "rhumb.prom")
	for _, all := range []Trials{{{Region: "us", Model: "llama"}}, {{Region: "eu", Model: "llama", All: 1500, Failed: "nobody is there"}}} {
		for _, to := range []string{file, gateway.URL} {
			if err := all.Leave(t.Context(), to); err != nil {
				t.Fatal(err)
			}
		}
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`rhumb_check_ok{model="llama",region="eu"} 0` + "\n", `rhumb_check_seconds{model="llama",region="eu"} 1.5` + "\n", "\nrhumb_check_timestamp_seconds "} {
		if !strings.Contains(string(text), want) || strings.Contains(string(text), `"us"`) {
			t.Errorf("want %q and no stale series in\n%s", want, text)
		}
	}
	// That replaces what was there under the same job.
	if said := *pushed.Load(); !strings.HasPrefix(said, "PUT /metrics/job/rhumb_check\n") || !strings.Contains(said, "rhumb_check_ok") {
		t.Errorf("the Pushgateway received %q", said)
	}
	if err := (Trials{}).Leave(t.Context(), filepath.Join(file, "below")); err == nil || !strings.Contains(err.Error(), "export results") {
		t.Errorf("%v", err)
	}
}
