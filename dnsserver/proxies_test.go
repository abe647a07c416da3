package dnsserver

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
)

// TestProxies checks that the answer depends on the client in the PROXY header.
func TestProxies(t *testing.T) {
	header := append([]byte("\r\n\r\n\x00\r\nQUIT\n\x21\x12\x00\x0c"), 81, 2, 69, 7, 127, 0, 0, 1, 200, 1, 0, 53)
	query := raw{id: 7, name: "llama.example.test.", qtype: dns.TypeA}.wire()
	s, addr := serve(t, func(o *Options) {
		o.Proxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
		o.Limits.TCPConnsPerSource = 1
	})
	want := func(what string, wire []byte) {
		t.Helper()
		if msg := unpack(t, wire); len(msg.Answer) != 1 || msg.Answer[0].(*dns.A).A.String() != "198.51.100.2" {
			t.Errorf("%s: %v", what, msg)
		}
	}
	want("UDP", exchange(t, s, false, bytes.Join([][]byte{header, query}, nil)))
	one, two := dial(t, addr), dial(t, addr) // of many clients
	for _, conn := range []net.Conn{one, two} {
		send(t, conn, bytes.Join([][]byte{header, frame(query), frame(query)}, nil))
		for range 2 {
			reply, err := dnstest.ReadFrame(conn)
			if err != nil {
				t.Fatal(err)
			}
			want("TCP", reply)
		}
	}
	// Queries without a header are dropped.
	bare := dial(t, addr)
	send(t, bare, frame(query))
	wantClosed(t, bare)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if reply, err := dnstest.Exchange(ctx, addr, false, query); err == nil {
		t.Errorf("reply %x to a query without a header", reply)
	}
	opts := testOptions()
	if err := s.Reload(opts); err != nil {
		t.Fatal(err)
	}
	if msg := unpack(t, exchange(t, s, false, query)); len(msg.Answer) != 1 || msg.Answer[0].(*dns.A).A.String() != "198.51.100.1" {
		t.Errorf("without proxies: %v", msg)
	}
}

// TestDnsdist checks interoperability with dnsdist.
func TestDnsdist(t *testing.T) {
	dnsdist, err := exec.LookPath("dnsdist")
	if err != nil {
		t.Skip("dnsdist is not installed (Debian: dnsdist)")
	}
	w := &fakeAnswerer{}
	_, addr := serve(t, func(o *Options) {
		o.Answerer, o.Proxies = w, []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	})
	// Linux routes all of 127.0.0.0/8 to loopback, and this address is unlikely to be in use.
	host := rand.Uint32()
	front := netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, byte(host>>16) | 1, byte(host >> 8), byte(host) | 1}), 5300)
	config := filepath.Join(t.TempDir(), "dnsdist.conf")
	if err := os.WriteFile(config, fmt.Appendf(nil, "setLocal(%q)\nnewServer({address=%q, useProxyProtocol=true})\n", front, addr), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	c := exec.CommandContext(ctx, dnsdist, "--supervised", "--disable-syslog", "-C", config)
	var log bytes.Buffer
	c.Stdout, c.Stderr = &log, &log
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { cancel(); _ = c.Wait() }()
	for _, tcp := range []bool{false, true} {
		asked := func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			reply, err := dnstest.Ask(ctx, dnstest.Query{Server: front, TCP: tcp, Name: "llama.example.test"})
			return err == nil && len(reply.Addrs) == 1
		}
		for deadline := time.Now().Add(testTimeout); !asked(); {
			if time.Now().After(deadline) {
				cancel()
				_ = c.Wait()
				t.Fatalf("no answer through dnsdist, TCP %t:\n%s", tcp, &log)
			}
		}
	}
}
