package dnsserver

import (
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

type delayingAnswerer struct {
	fakeAnswerer
	delay atomic.Int64
}

func (a *delayingAnswerer) ReplyDelay() time.Duration { return time.Duration(a.delay.Load()) }

func newDelayingAnswerer(delay time.Duration) *delayingAnswerer {
	a := &delayingAnswerer{}
	a.delay.Store(int64(delay))
	return a
}

func TestReplyDelay(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		opts := testOptions()
		opts.Answerer = newDelayingAnswerer(time.Second)
		s, err := New(opts)
		if err != nil {
			t.Fatal(err)
		}
		query := raw{id: 1, name: "llama.example.test.", qtype: dns.TypeA}.wire()
		for i := range maxDelayed + 1 { // each reply frees its place
			start := time.Now()
			reply := s.Answer(query, netip.MustParseAddr("192.0.2.1"))
			if took := time.Since(start); reply == nil || took != time.Second {
				t.Fatalf("reply %d has %d octets and took %v, want 1s", i, len(reply), took)
			}
		}
	})
}

// Delayed replies hold up no others, are limited in number, and are sent when the server stops.
func TestDelayedReplies(t *testing.T) {
	for _, network := range []string{"udp", "tcp"} {
		t.Run(network, func(t *testing.T) {
			answerer := newDelayingAnswerer(time.Hour)
			opts := testOptions()
			opts.Answerer = answerer
			s, err := New(opts)
			if err != nil {
				t.Fatal(err)
			}
			s.delayed = make(chan struct{}, 2)
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			if err := s.Bind(ctx); err != nil {
				t.Fatal(err)
			}
			ended := make(chan error, 1)
			go func() { ended <- s.Run(ctx) }()
			client := dialClient(t, network, s.Addrs()[0])
			holds := func(n int) {
				rhumbtest.Eventually(t, testTimeout, func() bool { return len(s.delayed) == n }, "the reply is held back")
			}

			client.send(1)
			holds(1)
			answerer.delay.Store(0)
			client.send(2)
			if id := client.receive(); id != 2 {
				t.Errorf("got reply %d, want the one without a delay", id)
			}
			answerer.delay.Store(int64(time.Hour))
			client.send(3)
			holds(2)
			client.send(4)
			if id := client.receive(); id != 4 {
				t.Errorf("got reply %d, want the one over the limit", id)
			}
			stop()
			if a, b := client.receive(), client.receive(); min(a, b) != 1 || max(a, b) != 3 {
				t.Errorf("got replies %d and %d at shutdown, want 1 and 3", a, b)
			}
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
	}
}

// idClient sends queries and reads the IDs of replies, over UDP or TCP.
type idClient struct {
	t    *testing.T
	conn net.Conn
	tcp  bool
}

func dialClient(t *testing.T, network string, addr netip.AddrPort) idClient {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(t.Context(), network, addr.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}
	return idClient{t, conn, network == "tcp"}
}

func (c idClient) send(id uint16) {
	c.t.Helper()
	query := raw{id: id, name: "llama.example.test.", qtype: dns.TypeA}.wire()
	if c.tcp {
		query = frame(query)
	}
	send(c.t, c.conn, query)
}

func (c idClient) receive() uint16 {
	c.t.Helper()
	if c.tcp {
		return receive(c.t, c.conn)
	}
	reply := make([]byte, minPayload)
	if _, err := c.conn.Read(reply); err != nil {
		c.t.Fatal(err)
	}
	return binary.BigEndian.Uint16(reply)
}
