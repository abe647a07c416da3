package node

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// A client that has connected when the director stops gets its response, and a silent one cannot delay the stop forever.
func TestRedirectorDrains(t *testing.T) {
	t.Parallel()
	f := newRedirectServer(nil, nil, false, slog.New(slog.DiscardHandler))
	f.server.Handler = http.RedirectHandler("http://eu-west.test", http.StatusTemporaryRedirect)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- f.serve(l) }()
	var conns [2]net.Conn
	for i := range conns {
		if conns[i], err = net.Dial("tcp", l.Addr().String()); err != nil {
			t.Fatal(err)
		}
		defer conns[i].Close()
	}
	rhumbtest.Eventually(t, waitLimit, func() bool {
		accepted := 0
		for range f.fresh.Range {
			accepted++
		}
		return accepted == len(conns)
	}, "both connections are accepted")

	ctx, expire := context.WithCancel(t.Context())
	defer expire()
	go f.drain(ctx, []net.Listener{l})
	if err := <-served; err != nil {
		t.Errorf("serve returned %v after its listener was closed", err)
	}
	if _, err := io.WriteString(conns[0], "GET / HTTP/1.1\r\nHost: route.test\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if resp, err := http.ReadResponse(bufio.NewReader(conns[0]), nil); err != nil || resp.StatusCode != http.StatusTemporaryRedirect {
		t.Errorf("a request during the drain got %v, %v; want a redirect", resp, err)
	}
	expire()
	if _, err := conns[1].Read(make([]byte, 1)); err == nil {
		t.Error("the silent connection received data; want it closed")
	}
}

func TestRedirectorPrefersHTTP1(t *testing.T) {
	for prefersHTTP2, want := range map[bool]string{false: "http/1.1", true: "h2"} {
		f := newRedirectServer(nil, rhumbtest.Certificate(t, 1), prefersHTTP2, slog.New(slog.DiscardHandler))
		config, err := f.server.TLSConfig.GetConfigForClient(&tls.ClientHelloInfo{ServerName: "route.example.com"})
		if err != nil || len(config.NextProtos) != 2 || config.NextProtos[0] != want {
			t.Errorf("prefer_http2: %v; got %v, %v", prefersHTTP2, config, err)
		}
	}
}
