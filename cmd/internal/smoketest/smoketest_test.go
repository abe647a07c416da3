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

// startResolver serves 127.0.0.1 for every A query and an empty answer otherwise.
func startResolver(t *testing.T) netip.AddrPort {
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

func TestCheck(t *testing.T) {
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch {
		case r.Header.Get("Authorization") != "Bearer secret":
			http.Error(w, "who are you?", http.StatusUnauthorized)
		case r.URL.Path == "/v2/models/smol/generate":
			http.Error(w, "no such port", http.StatusNotImplemented)
		case r.URL.Path == "/v1/completions" && strings.Contains(string(body), `smol"`):
			_, _ = io.WriteString(w, `{"choices":[{"text":"!"}]}`)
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
	o := Options{Zone: "example.com", Scheme: "https", Port: port, Key: "secret", Resolver: startResolver(t), Roots: &tls.Config{RootCAs: roots, ServerName: "example.com"}}
	good := o.Check(t.Context(), "eu", "llama")
	if good.Failed != "" || good.Name <= 0 || good.Ready < good.Name || good.First < good.Ready || good.All < good.First {
		t.Errorf("%+v", good)
	}
	for _, model := range []string{"smol", "org/smol"} {
		if got := o.Check(t.Context(), "eu", model); got.Failed != "" {
			t.Errorf("OpenAI-only model: %+v", got)
		}
	}
	stranger, untrusting := o, o
	stranger.Key, untrusting.Roots = "", nil
	all := Results{good, o.Check(t.Context(), "eu", "other"), stranger.Check(t.Context(), "eu", "llama"), untrusting.Check(t.Context(), "eu", "llama")}
	if all.Failed() != 3 {
		t.Errorf("%d failed:\n%v", all.Failed(), all)
	}
	for i, want := range []string{"ok", "404 Not Found", "401 Unauthorized: who are you?", "certificate"} {
		if line := strings.Split(all.String(), "\n")[1+i]; !strings.Contains(line, want) {
			t.Errorf("%q, want %q", line, want)
		}
	}
}

// An export must replace all earlier results.
func TestExport(t *testing.T) {
	var pushed atomic.Pointer[string]
	gateway := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		body := r.Method + " " + r.URL.Path + "\n" + string(text)
		pushed.Store(&body)
	}))
	defer gateway.Close()
	file := filepath.Join(t.TempDir(), "rhumb.prom")
	for _, all := range []Results{{{Region: "us", Model: "llama"}}, {{Region: "eu", Model: "llama", All: 1500, Failed: "nobody is there"}}} {
		for _, to := range []string{file, gateway.URL} {
			if err := all.Export(t.Context(), to); err != nil {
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
	// PUT replaces all metrics of the job.
	if body := *pushed.Load(); !strings.HasPrefix(body, "PUT /metrics/job/rhumb_check\n") || !strings.Contains(body, "rhumb_check_ok") {
		t.Errorf("the Pushgateway received %q", body)
	}
	if err := (Results{}).Export(t.Context(), filepath.Join(file, "below")); err == nil || !strings.Contains(err.Error(), "export results") {
		t.Errorf("%v", err)
	}
}
