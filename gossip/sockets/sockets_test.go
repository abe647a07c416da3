package sockets

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/net/hairpin"
	"github.com/rhumb-lb/rhumb/internal/testutil/loopback"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func open(t *testing.T, o Options) *Sockets {
	t.Helper()
	if o.Count == nil {
		o.Count = func(string, string, int) {}
	}
	o.Bind = netip.MustParseAddrPort("127.0.0.1:0")
	s, err := Bind(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Shutdown(); err != nil {
			t.Error(err)
		}
	})
	s.Start()
	return s
}

// TestPacketsAndStreams go from one to the other and are counted on both sides.
func TestPacketsAndStreams(t *testing.T) {
	var mu sync.Mutex
	count := map[string]int{}
	o := Options{Count: func(direction, way string, bytes int) {
		mu.Lock()
		defer mu.Unlock()
		count[direction+" "+way] += bytes
	}}
	a, b := open(t, o), open(t, o)
	if _, err := a.WriteTo([]byte("packet"), b.bound.String()); err != nil {
		t.Fatal(err)
	}
	if p := <-b.PacketCh(); string(p.Buf) != "packet" || p.From.String() != a.bound.String() {
		t.Errorf("got %q from %v", p.Buf, p.From)
	}
	out, err := a.DialTimeout(b.bound.String(), 10*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := out.Write([]byte("stream")); err != nil {
		t.Fatal(err)
	}
	in := <-b.StreamCh()
	got := make([]byte, 6)
	if _, err := io.ReadFull(in, got); err != nil || string(got) != "stream" {
		t.Errorf("got %q, %v", got, err)
	}
	mu.Lock()
	defer mu.Unlock()
	for _, what := range []string{"sent packet", "received packet", "sent stream", "received stream"} {
		if count[what] != 6 {
			t.Errorf("%d bytes %s, want 6", count[what], what)
		}
	}
}

// Packets and streams from outside the allowed networks are dropped.
func TestDisallowedNetworksAreDropped(t *testing.T) {
	refused := make(chan string, 2)
	a := open(t, Options{})
	b := open(t, Options{Allowed: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}, Count: func(direction, way string, _ int) { refused <- direction + " " + way }})
	if _, err := a.WriteTo([]byte("packet"), b.bound.String()); err != nil {
		t.Fatal(err)
	}
	if got := <-refused; got != "refused packet" {
		t.Errorf("got %s", got)
	}
	c, err := a.DialTimeout(b.bound.String(), 10*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); err == nil {
		t.Error("the stream goes on")
	}
	if got := <-refused; got != "refused stream" {
		t.Errorf("got %s", got)
	}
}

// Shutdown closes all streams, including idle ones, and frees the port.
func TestShutdownEndsStreams(t *testing.T) {
	a, b := open(t, Options{}), open(t, Options{})
	out, err := a.DialTimeout(b.bound.String(), 10*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	<-b.StreamCh()
	if err := b.Shutdown(); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 1)); err == nil {
		t.Error("the stream goes on")
	}
	if _, err := b.DialTimeout(a.bound.String(), time.Second); !errors.Is(err, net.ErrClosed) {
		t.Errorf("a dial after the end: %v", err)
	}
	again, err := Bind(Options{Bind: b.bound})
	if err != nil {
		t.Fatalf("port is still in use: %v", err)
	}
	if err := again.Shutdown(); err != nil {
		t.Error(err)
	}
}

func TestPortIsFreeAfterEitherOfTwoShutdowns(t *testing.T) {
	for range 200 {
		s, err := Bind(Options{Bind: netip.MustParseAddrPort(loopback.AnyPort())})
		if err != nil {
			t.Fatal(err)
		}
		s.Start()
		var first sync.WaitGroup
		first.Go(func() { _ = s.Shutdown() })
		<-s.running.Done()
		_ = s.Shutdown()
		again, err := Bind(Options{Bind: s.bound})
		first.Wait()
		if err != nil {
			t.Fatal(err)
		}
		_ = again.Shutdown()
	}
}

func TestMembersBehindOneNATReachEachOther(t *testing.T) {
	public := netip.MustParseAddr("192.0.2.10")
	o := Options{Advertise: netip.AddrPortFrom(public, 0), Allowed: []netip.Prefix{netip.PrefixFrom(public, 32)}}
	a, b := open(t, o), open(t, o)
	if want := (hairpin.NAT{Public: public, Local: a.bound.Addr()}); a.nat != want {
		t.Fatalf("detected %v, want %v", a.nat, want)
	}
	if to := a.packetAddress(b.advertise); to != b.advertise {
		t.Errorf("packets go to %s, although the port may belong to another machine", to)
	}
	if _, err := a.DialTimeout(b.advertise.String(), time.Minute); err != nil {
		t.Fatal(err)
	}
	<-b.StreamCh()
	if _, err := a.WriteTo([]byte("packet"), b.advertise.String()); err != nil {
		t.Fatal(err)
	}
	if p := <-b.PacketCh(); string(p.Buf) != "packet" {
		t.Errorf("got %q", p.Buf)
	}
	if other := netip.AddrPortFrom(public.Next(), b.bound.Port()); a.packetAddress(other) != other || a.isAllowed(other.Addr()) {
		t.Error("another address passes for this machine's")
	}
}
