//go:build linux && (amd64 || arm64)

package outage

import (
	"io"
	"net"
	"testing"
)

func TestStateOfASocket(t *testing.T) {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := new(net.Dialer).DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	want := func(what string, c net.Conn, state State) {
		if got := stateOf(c, 0); got != state {
			t.Errorf("%s: got state %d, want %d", what, got, state)
		}
	}
	want("no socket", nil, Alive)
	want("idle", server, Alive)
	_ = client.Close()
	_, _ = io.Copy(io.Discard, server) // until the close has arrived
	want("closed by the client", server, Closed)
	_ = server.Close()
	want("closed by both", server, Closed)
}
