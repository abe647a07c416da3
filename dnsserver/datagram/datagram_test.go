package datagram

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout bounds a hang; nothing here is expected to take as long.
const testTimeout = 20 * time.Second

// echo replies to each message with its content and the receiving socket's index.
func echo(t *testing.T, sockets []*Socket) (ended func()) {
	t.Helper()
	var readers sync.WaitGroup
	for i, s := range sockets {
		readers.Go(func() {
			for b := s.Batch(); ; {
				messages, err := b.Read()
				if err != nil {
					if !errors.Is(err, os.ErrDeadlineExceeded) {
						t.Error(err)
					}
					return
				}
				for k := range messages {
					m := &messages[k]
					if string(m.Data) != "silence" {
						m.Reply = append(m.Buffer[:0], fmt.Sprintf("%d %s", i, m.Data)...)
					}
				}
				if unsent := b.Send(messages); unsent > 0 {
					t.Errorf("%d replies were not sent", unsent)
				}
			}
		})
	}
	return func() {
		for _, s := range sockets {
			if err := s.SetReadDeadline(time.Unix(1, 0)); err != nil {
				t.Error(err)
			}
		}
		readers.Wait()
		for _, s := range sockets {
			_ = s.Close()
		}
	}
}

// ask sends a message from a new connected socket, which accepts replies only from that address.
func ask(t *testing.T, to netip.AddrPort, message string) string {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(t.Context(), "udp", to.String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(testTimeout))
	if _, err := conn.Write([]byte(message)); err != nil {
		t.Fatal(err)
	}
	reply := make([]byte, 2000)
	n, err := conn.Read(reply)
	if err != nil {
		t.Fatalf("%s: %v", to, err)
	}
	return string(reply[:n])
}

// TestReplySourceAddress checks that a reply's source is the query's destination.
func TestReplySourceAddress(t *testing.T) {
	for _, test := range []struct {
		bind string
		ask  []string
	}{
		{"127.0.0.1:0", []string{"127.0.0.1"}},
		{"0.0.0.0:0", []string{"127.0.0.1", "127.1.2.3"}},
		{"[::1]:0", []string{"::1"}},
		{"[::]:0", []string{"::1"}},
	} {
		at := netip.MustParseAddrPort(test.bind)
		sockets, err := Listen(t.Context(), at, 3)
		if err != nil {
			t.Fatal(err)
		}
		stop := echo(t, sockets)
		for _, addr := range test.ask {
			to := netip.AddrPortFrom(netip.MustParseAddr(addr), sockets[0].Port())
			if reply := ask(t, to, "hello"); reply[2:] != "hello" {
				t.Errorf("%s: %q", to, reply)
			}
		}
		stop()
	}
}

// TestMultipleBatches sends more than one batch, leaves some messages unanswered, and checks that
// replies are not mixed up.
func TestMultipleBatches(t *testing.T) {
	sockets, err := Listen(t.Context(), netip.MustParseAddrPort("127.0.0.1:0"), 1)
	if err != nil {
		t.Fatal(err)
	}
	const count = 100
	to := sockets[0].LocalAddr().String()
	var clients [count]net.Conn
	for i := range clients {
		if clients[i], err = new(net.Dialer).DialContext(t.Context(), "udp", to); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = clients[i].Close() }()
		said := fmt.Sprint("I am ", i)
		if i%3 == 0 {
			said = "silence"
		}
		if _, err := clients[i].Write([]byte(said)); err != nil {
			t.Fatal(err)
		}
	}
	defer echo(t, sockets)()
	for i, conn := range clients {
		if i%3 == 0 {
			continue
		}
		_ = conn.SetDeadline(time.Now().Add(testTimeout))
		reply := make([]byte, 100)
		n, err := conn.Read(reply)
		if want := fmt.Sprint("0 I am ", i); err != nil || string(reply[:n]) != want {
			t.Errorf("%q, %v; want %q", reply[:n], err, want)
		}
	}
}

// TestAnAddressIsNotShared checks that a second Listen fails even if both use SO_REUSEPORT.
func TestAnAddressIsNotShared(t *testing.T) {
	for _, readers := range []int{1, 2} {
		sockets, err := Listen(t.Context(), netip.MustParseAddrPort("127.0.0.1:0"), readers)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Listen(t.Context(), netip.MustParseAddrPort(sockets[0].LocalAddr().String()), 2); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("%d readers: second Listen on the same address: %v", readers, err)
		}
		for _, s := range sockets {
			_ = s.Close()
		}
	}
}

// TestAllSocketsHaveClients: the kernel divides clients by their ports.
func TestAllSocketsHaveClients(t *testing.T) {
	sockets, err := Listen(t.Context(), netip.MustParseAddrPort("127.0.0.1:0"), 2)
	if err != nil {
		t.Fatal(err)
	}
	defer echo(t, sockets)()
	if len(sockets) == 1 {
		t.Skip("this system does not divide clients among sockets")
	}
	to, seen := netip.MustParseAddrPort(sockets[0].LocalAddr().String()), map[byte]int{}
	for range 64 { // all at one socket by chance: once in 2^63 runs
		seen[ask(t, to, "hello")[0]]++
	}
	if len(seen) != len(sockets) {
		t.Errorf("of %d sockets these have clients: %v", len(sockets), seen)
	}
}

// TestAnySocket uses a net.PacketConn that is not a *net.UDPConn.
func TestAnySocket(t *testing.T) {
	conn, err := new(net.ListenConfig).ListenPacket(t.Context(), "udp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := Of(struct{ net.PacketConn }{conn}, netip.MustParseAddr("127.0.0.1"))
	defer echo(t, []*Socket{s})()
	if reply := ask(t, netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), s.Port()), "hello"); reply != "0 hello" {
		t.Errorf("%q", reply)
	}
}
