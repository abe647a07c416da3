//go:build linux && (amd64 || arm64)

package outage

import (
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func connectedPair(t *testing.T) (client, server net.Conn) {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err = new(net.Dialer).DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	server, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = client.Close()
		_ = server.Close()
	})
	return client, server
}

func TestStateOfASocket(t *testing.T) {
	client, server := connectedPair(t)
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

func TestUnacknowledged(t *testing.T) {
	for name, c := range map[string]struct {
		info syscall.TCPInfo
		want time.Duration
	}{
		"idle, or not reading":   {syscall.TCPInfo{Rto: 200_000, Last_data_sent: 9000, Last_ack_recv: 9000}, 0},
		"one loss after a pause": {syscall.TCPInfo{Retransmits: 1, Rto: 400_000, Last_data_sent: 50, Last_ack_recv: 9000}, 200 * time.Millisecond},
		"lossy, but replying":    {syscall.TCPInfo{Retransmits: 4, Rto: 3_200_000, Last_data_sent: 100, Last_ack_recv: 1100}, time.Second},
		"a reply may yet come":   {syscall.TCPInfo{Retransmits: 4, Rto: 3_200_000, Rtt: 80_000, Last_data_sent: 100, Last_ack_recv: 3300}, 1400 * time.Millisecond},
		"cut off":                {syscall.TCPInfo{Retransmits: 4, Rto: 3_200_000, Last_data_sent: 100, Last_ack_recv: 3300}, 3 * time.Second},
		"not tried since":        {syscall.TCPInfo{Retransmits: 4, Rto: 3_200_000, Last_data_sent: 3000, Last_ack_recv: 6200}, 3 * time.Second},
	} {
		if got := unacknowledged(&c.info); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestUnacknowledgedOnASocketThatDropsPackets(t *testing.T) {
	client, server := connectedPair(t)
	raw, err := client.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	dropAll := []syscall.SockFilter{{Code: syscall.BPF_RET}}
	_ = raw.Control(func(fd uintptr) {
		err = syscall.AttachLsf(int(fd), dropAll) //nolint:staticcheck // its successor would add a dependency for one call
	})
	if err != nil {
		t.Skip("this kernel attaches no socket filter:", err)
	}
	if _, err := io.WriteString(server, "token"); err != nil {
		t.Fatal(err)
	}
	rhumbtest.Eventually(t, time.Minute, func() bool { return Unacknowledged(server) > 0 }, "the silence is noticed")
	_ = server.Close()
	if got := Unacknowledged(server); got != 0 {
		t.Errorf("got %s for a closed connection", got)
	}
}
